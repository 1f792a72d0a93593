package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients in the same process must not affect each other, so the only globals allowed in client
// packages are errors, lookup tables and embedded files.
func TestNoClientStateInPackageVariables(t *testing.T) {
	chdirToRoot(t)
	roots := []string{
		"client", "transport", "internal/clientconfig", "internal/configfile", "internal/logpos", "internal/clientapi",
	}
	for _, root := range roots {
		require.NoError(t, filepath.WalkDir(root, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || strings.Contains(file, "testdata") {
				return err
			}
			for _, name := range statefulVariables(t, filepath.ToSlash(file), nil) {
				t.Errorf("%s: all clients of a process share the variable %s; make it a field", file, name)
			}
			return nil
		}))
	}
}

func TestStatefulVariablesAreFound(t *testing.T) {
	require.Equal(t, []string{"leader", "slots", "cache", "pool", "count"}, statefulVariables(t, "client/x.go", `package client
		var leader atomic.Pointer[string]
		var slots, cache = make(chan int, 32), map[string]int{}
		var pool, count = sync.Pool{New: newRequest}, 0
		var errClosed, names = errors.New("closed"), []string{"a"}`))
}

// statefulVariables returns the package variables of a file that may hold state. If source is nil, it reads the file.
func statefulVariables(t *testing.T, file string, source any) (names []string) {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution|parser.ParseComments)
	require.NoError(t, err)
	for _, decl := range parsed.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.VAR {
			continue
		}
		for _, spec := range group.Specs {
			v := spec.(*ast.ValueSpec)
			if hasEmbedDirective(group.Doc) || hasEmbedDirective(v.Doc) {
				continue
			}
			for i, id := range v.Names {
				if i >= len(v.Values) || !blankOrErrorNamePattern.MatchString(id.Name) && !isStatelessInitializer(path.Dir(file), v.Values[i]) {
					names = append(names, id.Name)
				}
			}
		}
	}
	return names
}

func hasEmbedDirective(doc *ast.CommentGroup) bool {
	return doc != nil && strings.HasPrefix(doc.List[len(doc.List)-1].Text, "//go:embed ")
}

var blankOrErrorNamePattern = regexp.MustCompile(`^(_$|[eE]rr[A-Z])`)

// isStatelessInitializer reports whether a variable's initializer is a lookup table or one of three
// process-wide exceptions.
func isStatelessInitializer(dir string, value ast.Expr) bool {
	switch value := value.(type) {
	case *ast.CompositeLit:
		switch value.Type.(type) {
		case *ast.ArrayType, *ast.MapType:
			return len(value.Elts) > 0
		}
		if dir == "client" {
			return types.ExprString(value.Type) == "dialLimiter" // handshakes compete for the process's CPU time
		}
		return dir == "transport/tcp" && types.ExprString(value.Type) == "sync.Pool" // byte buffers
	case *ast.CallExpr:
		callee := types.ExprString(value.Fun)
		constant := callee == "[]byte" || callee == "regexp.MustCompile"
		return constant || dir == "transport/quic" && callee == "sync.OnceFunc" // disables a quic-go warning
	}
	return false
}
