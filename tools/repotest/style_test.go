package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An if or switch initializer may declare variables but not assign to them, because assignments there
// are easy to miss.
func TestNoAssignmentsInIfOrSwitchInit(t *testing.T) {
	chdirToRoot(t)
	forEachGoFile(t, func(fset *token.FileSet, file *ast.File) {
		for _, pos := range findInitAssignments(file) {
			t.Errorf("%s: move this assignment to a line of its own", fset.Position(pos))
		}
	})
}

func TestInitAssignmentsAreFound(t *testing.T) {
	for code, want := range map[string]int{
		"if x := 1; x > 0 {}":            0,
		"if x = 1; x > 0 {}":             1,
		"if y {} else if x++; y {}":      1,
		"switch c.x += 1; {}":            1,
		"switch x = y; v := x.(type) {}": 1,
	} {
		function, err := parser.ParseExpr("func() {" + code + "}")
		require.NoError(t, err)
		assert.Len(t, findInitAssignments(function), want, code)
	}
}

func findInitAssignments(root ast.Node) []token.Pos {
	var found []token.Pos
	for node := range ast.Preorder(root) {
		var header ast.Stmt
		switch node := node.(type) {
		case *ast.IfStmt:
			header = node.Init
		case *ast.SwitchStmt:
			header = node.Init
		case *ast.TypeSwitchStmt:
			header = node.Init
		}
		assignment, ok := header.(*ast.AssignStmt)
		declares := ok && assignment.Tok == token.DEFINE
		if header != nil && !declares {
			found = append(found, header.Pos())
		}
	}
	return found
}

// forEachGoFile calls visit for each Go file, including tests, except those that protoc writes.
func forEachGoFile(t *testing.T, visit func(*token.FileSet, *ast.File)) {
	t.Helper()
	files := 0
	require.NoError(t, filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if file == "bin" || file == "data" {
			return filepath.SkipDir
		}
		if err != nil || entry.IsDir() || filepath.Ext(file) != ".go" || strings.HasSuffix(file, ".pb.go") {
			return err
		}
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files++
		visit(fset, parsed)
		return nil
	}))
	require.Greater(t, files, 500, "the test looks at the wrong place")
}
