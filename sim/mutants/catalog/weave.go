package catalog

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lockstep/sim/overlay"
)

// Weave applies the mutants to copies of the source files in out and returns a build overlay for them.
// It fails if a patch no longer applies.
//
// Each affected function contains both versions of its body:
//
//	func (e *Engine) admits(...) bool {
//		if testprobe.IsMutantActive("readers-pass-writer") {
//			... mutated body
//		}
//		... original body
//	}
func Weave(root, out string, mutants []Mutant) (overlay.Overlay, error) {
	o := overlay.New()
	write := func(file string, text []byte) error {
		outPath := filepath.Join(out, filepath.FromSlash(file)+".txt") // the suffix hides the copy from ./...
		if err := os.MkdirAll(filepath.Dir(outPath), 0o755); err != nil {
			return err
		}
		o.Replace[filepath.Join(root, filepath.FromSlash(file))] = outPath
		return os.WriteFile(outPath, text, 0o644)
	}
	changed := map[string][]mutantFuncPatch{}
	names := make([]string, len(mutants))
	for i, m := range mutants {
		names[i] = strconv.Quote(m.Name)
		for _, b := range m.funcPatches {
			changed[b.file] = append(changed[b.file], mutantFuncPatch{m.Name, b})
		}
		for _, f := range m.newFiles {
			if err := write(f.path, []byte(f.text)); err != nil {
				return o, err
			}
		}
	}
	for file, changes := range changed {
		source, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(file)))
		if err != nil {
			return o, fmt.Errorf("%s.patch: %w", changes[0].mutantName, err)
		}
		woven, err := weaveFile(file, source, changes)
		if err != nil {
			return o, err
		}
		if err := write(file, woven); err != nil {
			return o, err
		}
	}
	list := "package testprobe\n\nfunc init() { registerMutants(" + strings.Join(names, ", ") + ") }\n"
	return o, write("internal/testprobe/woven.go", []byte(list))
}

type mutantFuncPatch struct {
	mutantName string
	funcPatch
}

type textInsertion struct {
	offset int
	text   string
}

func weaveFile(file string, source []byte, changes []mutantFuncPatch) ([]byte, error) {
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	functions := map[string]*ast.FuncDecl{}
	for _, d := range parsed.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Body != nil {
			functions[qualifiedFuncName(f)] = f
		}
	}
	var inserted []textInsertion
	if !slices.ContainsFunc(parsed.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"lockstep/internal/testprobe"` }) {
		inserted = append(inserted, textInsertion{fset.Position(parsed.Name.End()).Offset, `; import "lockstep/internal/testprobe"`})
	}
	for _, c := range changes {
		f := functions[c.function]
		if f == nil {
			return nil, fmt.Errorf("%s.patch: %s has no function %s", c.mutantName, file, c.function)
		}
		begin := fset.Position(f.Pos()).Offset
		open := fset.Position(f.Body.Lbrace).Offset + 1
		end := fset.Position(f.End()).Offset
		signature := string(source[begin:open])
		changed, err := c.applyHunks(string(source[begin:end]) + "\n")
		if err != nil {
			return nil, fmt.Errorf("%s.patch: %s: %w", c.mutantName, file, err)
		}
		text, sameSignature := strings.CutPrefix(strings.TrimSuffix(changed, "}\n"), signature)
		if !sameSignature {
			return nil, fmt.Errorf("%s.patch: it changes the signature of %s, and not only its body", c.mutantName, c.function)
		}
		if results := f.Type.Results; results == nil {
			text += "\treturn\n"
		} else if results.List[0].Names != nil { // in a plain block, := would shadow a named result
			text = fmt.Sprintf("return func() %s%s}()", source[fset.Position(results.Pos()).Offset:open], text)
		}
		inserted = append(inserted, textInsertion{open, fmt.Sprintf("\nif testprobe.IsMutantActive(%q) {%s}\n//line %s:%d\n",
			c.mutantName, text, path.Base(file), fset.Position(f.Body.Lbrace).Line)})
	}
	slices.SortStableFunc(inserted, func(a, b textInsertion) int { return a.offset - b.offset })
	woven := slices.Clone(source)
	for _, i := range slices.Backward(inserted) { // go backward so that offsets remain valid
		woven = slices.Insert(woven, i.offset, []byte(i.text)...)
	}
	return woven, nil
}

func (p *funcPatch) applyHunks(function string) (string, error) {
	for _, h := range p.hunks {
		switch n := strings.Count("\n"+function, "\n"+h.oldLines); {
		case h.oldLines == "" || h.oldLines == h.newLines:
			return "", fmt.Errorf("a change of %s has no context or changes nothing", p.function)
		case n != 1:
			return "", fmt.Errorf("%s contains this text %d times instead of once; adapt the mutant to the code:\n%s", p.function, n, h.oldLines)
		}
		function = strings.TrimPrefix(strings.Replace("\n"+function, "\n"+h.oldLines, "\n"+h.newLines, 1), "\n")
	}
	return function, nil
}

// qualifiedFuncName returns Type.Method, or the name of a function without a receiver.
func qualifiedFuncName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	receiver := f.Recv.List[0].Type
	if star, ok := receiver.(*ast.StarExpr); ok {
		receiver = star.X
	}
	if generic, ok := receiver.(*ast.IndexExpr); ok {
		receiver = generic.X
	}
	return receiver.(*ast.Ident).Name + "." + f.Name.Name
}
