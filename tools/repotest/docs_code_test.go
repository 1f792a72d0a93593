package repotest

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/docs/snippet"
	"lockstep/internal/testenv"
)

var (
	codeBlockPattern  = regexp.MustCompile("(?ms)^```.*?^```")
	inlineCodePattern = regexp.MustCompile("`([^`\n]+)`")
	// apiCallPattern matches the start of a Go client expression.
	apiCallPattern    = regexp.MustCompile(`^(lockstep|client|admin|fence|session|lock|grant)\.[A-Z]`)
	typeMemberPattern = regexp.MustCompile(`^([A-Z]\w+)\.([A-Z]\w+)$`)
	errorNamePattern  = regexp.MustCompile(`^(?:Err|Reason)[A-Z]\w+$`)
)

// This covers complete programs, snippets, and the calls, errors and methods mentioned in prose.
func TestDocumentedCodeCompiles(t *testing.T) {
	chdirToRoot(t)
	var sources []string
	named := exportedClientTypes(t)
	forEachDocPage(t, func(page, text string) {
		sources = append(sources, codeBlockSources(page, text)...)
		if !strings.Contains(page, "/") || strings.HasPrefix(page, "docs/") { // other pages describe internal packages
			sources = append(sources, inlineCodeSources(page, text, named)...)
		}
	})
	require.Greater(t, len(sources), 40, "the test looks at the wrong place")
	for _, err := range typeCheckSources(t, sources) {
		t.Error(err)
	}
}

// Each mistake must be reported with its location.
func TestDocCodeCheckReportsCompileErrors(t *testing.T) {
	testenv.SkipIfShort(t, "compiles code")
	chdirToRoot(t)
	named := exportedClientTypes(t)
	for name, c := range map[string]struct{ text, problem string }{
		"program": {
			"\n```go\npackage main\n\nimport \"lockstep/client\"\n\nfunc main() { client.Close() }\n```\n", "page.md:7: undefined: client.Close",
		},
		"piece":          {"text\n```go\ngrant, err := lock.Acquire(ctx, 5)\n```\n", "page.md:3:"},
		"syntax":         {"```go\nif x { … }\n```\n", "page.md:2:"},
		"unknown name":   {"Use `client.Inside(client.ModeShared)`.", "page.md:1: undefined: client.Inside"},
		"wrong argument": {"\n\nUse `client.WithPermits(\"2\", 5)`.", "page.md:3:"},
		"unknown error":  {"It fails with `ErrForgotten`.", "undefined: client.ErrForgotten"},
		"admin method":   {"See `admin.Client.Forget`.", "Forget undefined"},
		"unknown method": {"See `Grant.Forget`.", "page.md:1: v.Forget undefined"},
	} {
		t.Run(name, func(t *testing.T) {
			found := typeCheckSources(t, append(codeBlockSources("page.md", c.text), inlineCodeSources("page.md", c.text, named)...))
			require.NotEmpty(t, found)
			assert.ErrorContains(t, found[0], c.problem)
		})
	}
}

// codeBlockSources returns a Go file for each Go code block in a page.
func codeBlockSources(page, text string) []string {
	var sources []string
	for _, block := range snippet.ExtractGoBlocks(page, text) {
		sources = append(sources, snippetSource(block))
	}
	return sources
}

// inlineCodeSources returns a Go file for each call, error and method mentioned in text. Methods are only
// checked for the types in named.
func inlineCodeSources(page, text string, named map[string]bool) []string {
	// Blank out code blocks, preserving line numbers.
	text = codeBlockPattern.ReplaceAllStringFunc(text, func(block string) string { return strings.Repeat("\n", strings.Count(block, "\n")) })
	var sources []string
	for _, m := range inlineCodePattern.FindAllStringSubmatchIndex(text, -1) {
		code, line := text[m[2]:m[3]], 1+strings.Count(text[:m[2]], "\n")
		if parts := typeMemberPattern.FindStringSubmatch(code); parts != nil && named[parts[1]] {
			sources = append(sources, wrapStatements(page, line, fmt.Sprintf("func(v *client.%s) { use(v.%s) }(nil)", parts[1], parts[2])))
		} else if method, ok := strings.CutPrefix(code, "admin.Client."); ok {
			sources = append(sources, wrapStatements(page, line, "use(admin.New(c)."+method+")"))
		} else if errorNamePattern.MatchString(code) {
			sources = append(sources, wrapStatements(page, line, "use(client."+code+")"))
		} else if apiCallPattern.MatchString(code) {
			sources = append(sources, wrapStatements(page, line, "use("+code+")"))
		}
	}
	return sources
}

// wrapStatements wraps statements in a file that declares the common variables.
func wrapStatements(page string, line int, code string) string {
	return snippetSource(snippet.Snippet{PagePath: page, Line: line, Code: code})
}

// snippetSource returns a snippet as a standalone Go package.
func snippetSource(s snippet.Snippet) string {
	if s.IsProgram() {
		return s.GoSourceFile("", "")
	}
	return s.GoSourceFile("piece", "_") + "\nfunc use(...any) {}\n"
}

// typeCheckSources type-checks each file as a separate package and returns the errors.
func typeCheckSources(t *testing.T, sources []string) []error {
	t.Helper()
	var problems []error
	files, fset := []*ast.File{}, token.NewFileSet()
	imported := map[string]bool{}
	for _, source := range sources {
		file, err := parser.ParseFile(fset, "", source, parser.SkipObjectResolution)
		if err != nil {
			problems = append(problems, err)
			continue
		}
		files = append(files, file)
		for _, spec := range file.Imports {
			path, err := strconv.Unquote(spec.Path.Value)
			require.NoError(t, err)
			imported[path] = true
		}
	}
	config := types.Config{
		Importer: importer.ForCompiler(fset, "gc", exportDataLookup(t, slices.Sorted(maps.Keys(imported)))),
		Error:    func(err error) { problems = append(problems, err) },
	}
	for _, file := range files {
		_, _ = config.Check(file.Name.Name, fset, []*ast.File{file}, nil) // errors are reported through config.Error
	}
	return problems
}

// exportDataLookup returns a lookup function for the export data of the given packages and their dependencies.
func exportDataLookup(t *testing.T, packages []string) importer.Lookup {
	t.Helper()
	if len(packages) == 0 {
		return nil
	}
	list, err := exec.CommandContext(t.Context(), "go",
		append([]string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, packages...)...).Output()
	require.NoError(t, err)
	files := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	return func(path string) (io.ReadCloser, error) { return os.Open(files[path]) }
}

func exportedClientTypes(t *testing.T) map[string]bool {
	t.Helper()
	const path = "lockstep/client"
	client, err := importer.ForCompiler(token.NewFileSet(), "gc", exportDataLookup(t, []string{path})).Import(path)
	require.NoError(t, err)
	names := map[string]bool{}
	for _, name := range client.Scope().Names() {
		_, names[name] = client.Scope().Lookup(name).(*types.TypeName)
	}
	require.True(t, names["Grant"])
	return names
}
