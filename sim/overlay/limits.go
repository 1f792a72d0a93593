package overlay

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/chaos/tinylimits"
)

// Instrument rewrites functions to read tunable variables instead of the constants listed in tinylimits.
// Declarations and tests still use the constants. It also adds object tracking and mutex delay points. It writes
// the files to out, and fails if a listed constant is not used by any function.
func (o Overlay) Instrument(root, out string) error {
	write := func(file string, text []byte) error {
		outPath := filepath.Join(out, "bounds-"+strings.ReplaceAll(file, "/", "-")+".txt")
		o.Replace[filepath.Join(root, file)] = outPath
		return os.WriteFile(outPath, text, 0o644)
	}
	for _, b := range tinylimits.All {
		if b.IsConfigField {
			continue
		}
		if err := instrumentTinyLimit(o, root, b, write); err != nil {
			return fmt.Errorf("the bound %s: %w", b, err)
		}
	}
	if err := instrumentMutexDelays(o, root, write); err != nil {
		return err
	}
	if err := instrumentCPUTime(o, root, write); err != nil {
		return err
	}
	return instrumentObjectTracking(o, root, write)
}

func instrumentTinyLimit(o Overlay, root string, b tinylimits.Limit, write func(file string, text []byte) error) error {
	files, _ := filepath.Glob(filepath.Join(root, b.Package, "*.go")) // the pattern is valid
	used := false
	for _, file := range files {
		name := filepath.Base(file)
		if strings.HasSuffix(name, "_test.go") || b.OnlyInFiles != "" && !slices.Contains(strings.Fields(b.OnlyInFiles), name) {
			continue
		}
		source, err := os.ReadFile(cmp.Or(o.Replace[file], file))
		if err != nil {
			return err
		}
		if derived, formula, found := strings.Cut(b.DerivedConst, " = "); found {
			for _, offset := range slices.Backward(findIdentOffsets(source, derived)) {
				source = slices.Replace(source, offset, offset+len(derived), []byte("("+formula+")")...)
			}
		}
		offsets := findIdentOffsets(source, b.Name)
		if len(offsets) == 0 {
			continue
		}
		used = true
		for _, offset := range slices.Backward(offsets) {
			source = slices.Replace(source, offset, offset+len(b.Name), fmt.Appendf(nil, "%s(*tunable_%s)", cmp.Or(b.GoType, "int"), b.Name)...)
		}
		if err := write(path.Join(b.Package, name), source); err != nil {
			return err
		}
	}
	if !used {
		return fmt.Errorf("no function of %s uses it; adapt chaos/tinylimits to the code", b.Package)
	}
	const declaration = "package %s\n\nimport \"lockstep/sim/tunable\"\n\nvar tunable_%s = tunable.New(%q, %[2]s)\n"
	return write(path.Join(b.Package, "tunable_"+b.Name+".go"), fmt.Appendf(nil, declaration, path.Base(b.Package), b.Name, b))
}

// findIdentOffsets returns the sorted offsets at which function bodies use name outside a constant context.
func findIdentOffsets(source []byte, name string) (offsets []int) {
	if !bytes.Contains(source, []byte(name)) {
		return nil
	}
	parsed, _ := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution) // the compiler reports errors
	for _, d := range parsed.Decls {
		ast.Inspect(d, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GenDecl:
				return n != d && n.Tok == token.VAR
			case *ast.ArrayType:
				return false
			case *ast.Ident:
				if offset := int(n.Pos() - parsed.FileStart); n.Name == name && source[offset-1] != '.' {
					offsets = append(offsets, offset)
				}
			}
			return true
		})
	}
	return offsets
}
