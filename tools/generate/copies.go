package main

import (
	"cmp"
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// copier is a conversion function between two types.
type copier struct {
	name     string
	from, to types.Type
	// sources overrides the source for a destination field. Each value is a source field name, a
	// function call on a source field, or "-" to skip the field.
	sources map[string]string
}

// converts reports whether c converts between these types or pointers to them.
func (c *copier) converts(from, to types.Type) bool {
	return types.Identical(pointee(c.from), pointee(from)) && types.Identical(pointee(c.to), pointee(to))
}

var (
	copyDirective = regexp.MustCompile(`^(\w+)(\(\S+\) \S+)((?: \w+=\S+)*)$`)
	fieldInCall   = regexp.MustCompile(`^(\w+)\((\w+)\)$`)
)

// copies generates a conversion function for each directive of this form:
//
//	//lockstep:copy event(*lockstepv1.Event) Event Name=Node Clock=timeOfDay(WallTimeNs) Locks=-
//
// Every destination field must have a source. If the package defines finishEvent(out, in), it is
// called last. Fields use the package's conversion function for their types if there is one.
// Otherwise, numbers and strings use Go conversions, and structs get a generated copier.
func (p *goPackage) copies() {
	for _, name := range p.types.Scope().Names() {
		if f, is := p.lookup(name).Type().(*types.Signature); is && f.Params().Len() == 1 && f.Results().Len() == 1 {
			p.copiers = append(p.copiers, &copier{name: name, from: f.Params().At(0).Type(), to: f.Results().At(0).Type()})
		}
	}
	byHand := len(p.copiers)
	for _, d := range p.directives("copy") {
		c, err := p.parseCopy(d)
		if err != nil {
			p.fail("%v: %w", p.positions.Position(d.at), err)
			return
		}
		p.copiers = append(p.copiers, c)
	}
	for _, c := range p.copiers[byHand:] {
		p.write(c)
	}
}

func (p *goPackage) parseCopy(d directive) (*copier, error) {
	parts := copyDirective.FindStringSubmatch(d.text)
	if parts == nil {
		return nil, fmt.Errorf("%q is not name(From) To Field=Source", d.text)
	}
	signature, err := types.Eval(p.positions, p.types, d.at, "func"+parts[2])
	if err != nil {
		return nil, err
	}
	f := signature.Type.(*types.Signature)
	c := &copier{name: parts[1], from: f.Params().At(0).Type(), to: f.Results().At(0).Type(), sources: map[string]string{}}
	for exception := range strings.FieldsSeq(parts[3]) {
		field, source, _ := strings.Cut(exception, "=")
		if !slices.ContainsFunc(fieldsIn(c.to), func(f *types.Var) bool { return f.Name() == field }) {
			return nil, fmt.Errorf("%v has no field %s", c.to, field)
		}
		c.sources[field] = source
	}
	return c, nil
}

// copierOf returns the conversion function for two types or pointers to them. If there is none, it
// generates one for structs and returns nil for other types.
func (p *goPackage) copierOf(from, to types.Type) *copier {
	var found []*copier
	for _, c := range p.copiers {
		if _, plain := from.(*types.Basic); !plain && c.converts(from, to) {
			found = append(found, c)
		}
	}
	if len(found) > 1 {
		p.fail("both %s and %s turn %v into %v: name one", found[0].name, found[1].name, from, to)
	}
	if len(found) > 0 {
		return found[0]
	}
	if fieldsIn(from) == nil || fieldsIn(to) == nil {
		return nil
	}
	c := &copier{name: "to" + typeName(to), from: types.NewPointer(pointee(from)), to: to}
	if isMessage(from) {
		c.name = "from" + typeName(from)
	}
	p.copiers = append(p.copiers, c)
	p.write(c)
	return c
}

func typeName(t types.Type) string { return types.Unalias(pointee(t)).(*types.Named).Obj().Name() }

func isMessage(t types.Type) bool { return strings.HasPrefix(pointee(t).String(), api+".") }

// write generates the code for c.
func (p *goPackage) write(c *copier) {
	var body source
	out := "&out"
	if isPointer(c.to) {
		if isPointer(c.from) {
			body.line("if in == nil {\nreturn nil\n}")
		}
		body.line("out = new(%s)", p.typeName(pointee(c.to)))
		out = "out"
	}
	for _, f := range fieldsIn(c.to) {
		source := c.sources[f.Name()]
		if source == "-" || !f.Exported() && f.Pkg() != p.types {
			continue
		}
		call := fieldInCall.FindStringSubmatch(source)
		if call != nil {
			source = call[2]
		}
		switch value, typ := sourceOf(c.from, cmp.Or(source, keyOf(f.Name()))); {
		case typ == nil:
			p.fail("%s: %v has no source for the field %s", c.name, c.from, f.Name())
		case call != nil:
			body.line("out.%s = %s(%s)", f.Name(), call[1], value)
		default:
			body.line("%s", p.assignment("out."+f.Name(), value, typ, f.Type()))
		}
	}
	if finish := "finish" + camel(c.name, nil); p.lookup(finish) != nil {
		body.line("%s(%s, in)", finish, out)
	}
	from, to := p.typeName(c.from), p.typeName(c.to)
	p.text.line("// %[1]s converts %[2]s to %[3]s.\nfunc %[1]s(in %[2]s) (out %[3]s) {\n%[4]sreturn out\n}\n", c.name, from, to, &body)
}

// keyOf normalizes a field name for matching protobuf fields with Go fields. For example, TtlNs
// matches TTL, and Header matches Request.
func keyOf(field string) string {
	name := strings.TrimSuffix(field, "Ns")
	if name == "Request" {
		name = "Header"
	}
	return strings.ToLower(name)
}

// sourceOf returns the expression that reads the named field from the source value, and the field's
// type. typ is nil if no field matches.
func sourceOf(from types.Type, name string) (value string, typ types.Type) {
	for _, f := range fieldsIn(from) {
		switch matches := f.Exported() && (f.Name() == name || keyOf(f.Name()) == name); {
		case matches && isMessage(from):
			getter, _, _ := types.LookupFieldOrMethod(from, true, nil, "Get"+f.Name())
			return "in." + getter.Name() + "()", getter.Type().(*types.Signature).Results().At(0).Type()
		case matches:
			return "in." + f.Name(), f.Type()
		case f.Embedded():
			value, typ = sourceOf(f.Type(), name)
			if typ != nil {
				return value, typ
			}
		}
	}
	return "", nil
}

// assignment returns the statement that converts a value and stores it in target.
func (p *goPackage) assignment(target, value string, from, to types.Type) string {
	if types.Identical(from, to) {
		return target + " = " + value
	}
	if c := p.copierOf(from, to); c != nil {
		switch {
		case isPointer(c.from) && !isPointer(from):
			value = "&" + value
		case isPointer(to) && !isPointer(c.to):
			return fmt.Sprintf("if %[2]s != nil {\n%[1]s = new(%[3]s(%[2]s))\n}", target, value, c.name)
		}
		return fmt.Sprintf("%s = %s(%s)", target, c.name, value)
	}
	fromList, _ := from.Underlying().(*types.Slice)
	if toList, _ := to.Underlying().(*types.Slice); fromList != nil && toList != nil {
		each := p.assignment(target+"[i]", "list[i]", fromList.Elem(), toList.Elem())
		return fmt.Sprintf("if list := %s; len(list) > 0 {\n%s = make(%s, len(list))\nfor i := range list {\n%s\n}\n}",
			value, target, p.typeName(to), each)
	}
	// Prevent truncation from turning an out-of-range number into a valid one.
	if to.Underlying().String() == "uint8" && from.Underlying().String() != "uint8" && p.lookup("Small") != nil {
		value = "Small(" + value + ")"
	}
	return fmt.Sprintf("%s = %s(%s)", target, p.typeName(to), value)
}

// frames generates the protoconv functions that convert frames to commands and results to frames.
func (p *goPackage) frames(engine *goPackage) {
	var commands, responses source
	p.eachBody("ClientFrame", engine, "command", func(field string, message, command types.Type) {
		commands.line("case *lockstepv1.ClientFrame_%[1]s:\nreturn %[2]s(body.%[1]s)", field, p.copierOf(message, command).name)
	})
	p.text.line("// Command converts a request that must go through the Raft log. It returns nil for other requests.")
	p.text.line("func Command(f *lockstepv1.ClientFrame) engine.Command {")
	p.text.line("switch body := f.GetBody().(type) {\n%s}\nreturn nil\n}\n", &commands)

	p.eachBody("NodeFrame", engine, "response", func(field string, message, result types.Type) {
		responses.line("case %s:", p.typeName(result))
		responses.line("return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_%[1]s{%[1]s: %[2]s(r)}}", field,
			p.copierOf(result, message).name)
	})
	p.text.line("// response returns nil for a result that has no message.")
	p.text.line("func response(r engine.Result) *lockstepv1.NodeFrame {\nswitch r := r.(type) {\n%s}\nreturn nil\n}\n", &responses)
}

// eachBody calls visit for each frame body that corresponds to an annotated engine struct, either by
// name or through a copier.
func (p *goPackage) eachBody(frame string, engine *goPackage, verb string, visit func(field string, message, noun types.Type)) {
	for _, n := range engine.numbered(verb) {
		noun := types.NewPointer(engine.lookup(n.name).Type())
		for _, body := range bodiesOf(frame) {
			message := types.NewPointer(p.load(api).lookup(string(body.Message().Name())).Type())
			shared := slices.ContainsFunc(p.copiers, func(c *copier) bool { return c.converts(message, noun) || c.converts(noun, message) })
			if shared || typeName(message) == n.name {
				visit(apiName(body), message, noun)
			}
		}
	}
}
