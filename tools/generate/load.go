package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// goPackage holds the hand-written declarations of a package, and the code that the generator adds to it.
type goPackage struct {
	*generator
	typesPackage *types.Package
	files        []*ast.File

	output  sourceBuffer
	imports map[string]bool
	// converters holds the package's conversion functions, both handwritten and generated.
	converters []*typeConverter
}

// timePackageStub is a stub for package time, the only standard package that the generator needs to resolve.
const timePackageStub = "package time; type Duration int64; type Time struct{}"

// loadPackage reads the declarations of a package. It ignores type errors, because the generated code is missing.
func (g *generator) loadPackage(path string) *goPackage {
	if p := g.packages[path]; p != nil {
		return p
	}
	p := &goPackage{generator: g, imports: map[string]bool{}}
	if path == "time" {
		p.parseFile("time.go", timePackageStub)
	}
	if dir, ours := strings.CutPrefix(path, "lockstep/"); ours {
		names, _ := filepath.Glob(filepath.Join(g.moduleRoot, dir, "*.go")) // the pattern is valid
		for _, name := range names {
			if !strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(name, ".gen.go") {
				p.parseFile(name, nil)
			}
		}
	}
	config := types.Config{Importer: g, IgnoreFuncBodies: true, Error: func(error) {}}
	p.typesPackage, _ = config.Check(path, g.fileSet, p.files, nil)
	g.packages[path] = p
	return p
}

// parseFile parses a source file and adds it to the package. If text is nil, the file is read from disk.
func (p *goPackage) parseFile(name string, text any) {
	f, err := parser.ParseFile(p.fileSet, name, text, parser.ParseComments)
	if err != nil {
		p.recordError("%w", err)
		return
	}
	p.files = append(p.files, f)
}

// Import implements types.Importer.
func (g *generator) Import(path string) (*types.Package, error) {
	if p := g.loadPackage(path); len(p.files) > 0 {
		return p.typesPackage, nil
	}
	return nil, errors.ErrUnsupported
}

// directive is a //lockstep: comment.
type directive struct {
	// arguments is the rest of the directive after the verb.
	arguments string
	pos       token.Pos
	// annotatedType is the type whose documentation ends with the directive, or nil.
	annotatedType types.Object
}

func (p *goPackage) findDirectives(verb string) (all []directive) {
	for _, f := range p.files {
		documented := map[*ast.CommentGroup]types.Object{}
		for _, d := range f.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.TYPE {
				documented[d.Doc] = p.lookup(d.Specs[0].(*ast.TypeSpec).Name.Name)
			}
		}
		for _, group := range f.Comments {
			for _, c := range group.List {
				if text, ok := strings.CutPrefix(c.Text, "//lockstep:"+verb+" "); ok {
					all = append(all, directive{text, c.Pos(), documented[group]})
				} else if text, ok := strings.CutPrefix(c.Text, "//lockstep:also "); ok && verb == "copy" {
					all[len(all)-1].arguments += " " + text
				}
			}
		}
	}
	return all
}

// lookup returns the named package-level object, or nil.
func (p *goPackage) lookup(name string) types.Object { return p.typesPackage.Scope().Lookup(name) }

func (p *goPackage) formatType(t types.Type) string {
	return types.TypeString(t, func(other *types.Package) string {
		if other == p.typesPackage {
			return ""
		}
		p.imports[other.Name()+" "+strconv.Quote(other.Path())] = true
		return other.Name()
	})
}

func (p *goPackage) formatImports() string {
	return strings.Join(slices.Sorted(maps.Keys(p.imports)), "\n")
}

// derefType returns the type that t points to, or t if it is not a pointer.
func derefType(t types.Type) types.Type {
	if pointer, ok := t.(*types.Pointer); ok {
		return pointer.Elem()
	}
	return t
}

func isPointer(t types.Type) bool { return derefType(t) != t }

// structFields returns the fields of a struct or of a pointer to one, and nil for other types.
func structFields(t types.Type) []*types.Var {
	if s, ok := derefType(t).Underlying().(*types.Struct); ok {
		return slices.Collect(s.Fields())
	}
	return nil
}

// methodsBySignature indexes a type's methods by signature. For example, func (e *Engine) tick(c *Tick) Result
// has the key "*Tick Result".
func (p *goPackage) methodsBySignature(name string) map[string][]string {
	all := map[string][]string{}
	for m := range p.lookup(name).Type().(*types.Named).Methods() {
		var key []string
		for _, v := range slices.AppendSeq(slices.Collect(m.Signature().Params().Variables()), m.Signature().Results().Variables()) {
			key = append(key, types.TypeString(v.Type(), types.RelativeTo(p.typesPackage)))
		}
		all[strings.Join(key, " ")] = append(all[strings.Join(key, " ")], m.Name())
	}
	return all
}
