package testprobe

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// dirsByMark maps each mark to the directories that use it, with one entry per call.
type dirsByMark map[string][]string

func findMarkCallSites(t *testing.T) (reached dirsByMark) {
	t.Helper()
	reached = dirsByMark{}
	require.NoError(t, filepath.WalkDir("../..", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") && entry.Name() != ".." ||
			slices.Contains([]string{"testdata", "tools", "bin", "data"}, entry.Name())):
			return filepath.SkipDir
		case !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := strings.TrimPrefix(path.Dir(filepath.ToSlash(file)), "../../")
		ast.Inspect(parsed, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 1 && testprobeSelectorName(call.Fun) == "Reached" {
				reached.add(call.Args[0], dir)
			}
			return true
		})
		return nil
	}))
	return reached
}

func (m dirsByMark) add(argument ast.Expr, dir string) {
	name := testprobeSelectorName(argument)
	m[name] = append(m[name], dir)
}

// testprobeSelectorName returns the name of e if it is a testprobe identifier, or "" otherwise.
func testprobeSelectorName(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		if x, ok := s.X.(*ast.Ident); ok && x.Name == "testprobe" {
			return s.Sel.Name
		}
	}
	return ""
}

// declaredConstants returns this package's constants of the given type. Constants in an iota block inherit the
// preceding type.
func declaredConstants(t *testing.T, kind string) (names []string) {
	t.Helper()
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, d := range parsed.Decls {
			block, ok := d.(*ast.GenDecl)
			if !ok || block.Tok != token.CONST {
				continue
			}
			current := ""
			for _, spec := range block.Specs {
				value := spec.(*ast.ValueSpec)
				if id, ok := value.Type.(*ast.Ident); ok {
					current = id.Name
				} else if len(value.Values) > 0 {
					current = ""
				}
				for _, name := range value.Names {
					if current == kind && name.IsExported() {
						names = append(names, name.Name)
					}
				}
			}
		}
	}
	return names
}

func TestEveryMarkHasACallSite(t *testing.T) {
	reached := findMarkCallSites(t)
	marks := declaredConstants(t, "Mark")
	require.Len(t, marks, int(markCount))
	for _, name := range marks {
		assert.NotEmpty(t, reached[name], "nothing reaches the mark %s", name)
	}
	for name, dirs := range reached {
		assert.Contains(t, marks, name, "reached in %v; hand a constant of this package to Reached", dirs)
	}
	for m, description := range markDescriptions {
		pkg, _, _ := strings.Cut(description, ": ")
		inPackage := slices.ContainsFunc(reached[marks[m]], func(dir string) bool {
			return strings.HasSuffix(dir, pkg) || strings.Contains(dir+"/", pkg+"/")
		})
		assert.True(t, inPackage, "%q is reached in %v", description, reached[marks[m]])
	}
}
