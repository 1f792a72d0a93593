package main

import (
	"cmp"
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

type typeConverter struct {
	name                   string
	sourceType, targetType types.Type
	// fieldSources overrides the source for a destination field. Each value is a source field name, a
	// function call on a source field, or "-" to skip the field.
	fieldSources map[string]string
}

// canConvert reports whether c converts between these types or pointers to them.
func (c *typeConverter) canConvert(from, to types.Type) bool {
	return types.Identical(derefType(c.sourceType), derefType(from)) && types.Identical(derefType(c.targetType), derefType(to))
}

var (
	copyDirectivePattern = regexp.MustCompile(`^(\w+)(\(\S+\) \S+)((?: \w+=\S+)*)$`)
	fieldFuncCallPattern = regexp.MustCompile(`^(\w+)\((\w+)\)$`)
)

// generateConverters generates a conversion function for each directive of this form:
//
//	//lockstep:copy event(*lockstepv1.Event) Event Name=Node WallTime=timeFromUnixNanos(WallTimeNs) Locks=-
//
// Every destination field must have a source. If the package defines postProcessEvent(out, in), it is
// called last. Fields use the package's conversion function for their types if there is one.
// Otherwise, numbers and strings use Go conversions, and structs get a generated converter.
func (p *goPackage) generateConverters() {
	for _, name := range p.typesPackage.Scope().Names() {
		if f, ok := p.lookup(name).Type().(*types.Signature); ok && f.Params().Len() == 1 && f.Results().Len() == 1 {
			p.converters = append(p.converters,
				&typeConverter{name: name, sourceType: f.Params().At(0).Type(), targetType: f.Results().At(0).Type()})
		}
	}
	byHand := len(p.converters)
	for _, d := range p.findDirectives("copy") {
		c, err := p.parseCopyDirective(d)
		if err != nil {
			p.recordError("%v: %w", p.fileSet.Position(d.pos), err)
			return
		}
		p.converters = append(p.converters, c)
	}
	for _, c := range p.converters[byHand:] {
		p.writeConverter(c)
	}
}

func (p *goPackage) parseCopyDirective(d directive) (*typeConverter, error) {
	parts := copyDirectivePattern.FindStringSubmatch(d.arguments)
	if parts == nil {
		return nil, fmt.Errorf("%q is not name(From) To Field=Source", d.arguments)
	}
	signature, err := types.Eval(p.fileSet, p.typesPackage, d.pos, "func"+parts[2])
	if err != nil {
		return nil, err
	}
	f := signature.Type.(*types.Signature)
	c := &typeConverter{
		name: parts[1], sourceType: f.Params().At(0).Type(), targetType: f.Results().At(0).Type(), fieldSources: map[string]string{},
	}
	for exception := range strings.FieldsSeq(parts[3]) {
		field, source, _ := strings.Cut(exception, "=")
		if !slices.ContainsFunc(structFields(c.targetType), func(f *types.Var) bool { return f.Name() == field }) {
			return nil, fmt.Errorf("%v has no field %s", c.targetType, field)
		}
		c.fieldSources[field] = source
	}
	return c, nil
}

// converterFor returns the conversion function for two types or pointers to them. If there is none, it
// generates one for structs and returns nil for other types.
func (p *goPackage) converterFor(from, to types.Type) *typeConverter {
	var found []*typeConverter
	for _, c := range p.converters {
		if _, plain := from.(*types.Basic); !plain && c.canConvert(from, to) {
			found = append(found, c)
		}
	}
	if len(found) > 1 {
		p.recordError("both %s and %s turn %v into %v: name one", found[0].name, found[1].name, from, to)
	}
	if len(found) > 0 {
		return found[0]
	}
	if structFields(from) == nil || structFields(to) == nil {
		return nil
	}
	c := &typeConverter{name: "to" + baseTypeName(to), sourceType: types.NewPointer(derefType(from)), targetType: to}
	if isProtoMessage(from) {
		c.name = "from" + baseTypeName(from)
	}
	p.converters = append(p.converters, c)
	p.writeConverter(c)
	return c
}

func baseTypeName(t types.Type) string {
	return types.Unalias(derefType(t)).(*types.Named).Obj().Name()
}

func isProtoMessage(t types.Type) bool {
	return strings.HasPrefix(derefType(t).String(), apiImportPath+".")
}

func (p *goPackage) writeConverter(c *typeConverter) {
	var body sourceBuffer
	out := "&out"
	if isPointer(c.targetType) {
		if isPointer(c.sourceType) {
			body.writeLine("if in == nil {\nreturn nil\n}")
		}
		body.writeLine("out = new(%s)", p.formatType(derefType(c.targetType)))
		out = "out"
	}
	for _, f := range structFields(c.targetType) {
		source := c.fieldSources[f.Name()]
		if source == "-" || !f.Exported() && f.Pkg() != p.typesPackage {
			continue
		}
		call := fieldFuncCallPattern.FindStringSubmatch(source)
		if call != nil {
			source = call[2]
		}
		switch value, typ := findSourceField(c.sourceType, cmp.Or(source, fieldMatchKey(f.Name()))); {
		case typ == nil:
			p.recordError("%s: %v has no source for the field %s", c.name, c.sourceType, f.Name())
		case call != nil:
			body.writeLine("out.%s = %s(%s)", f.Name(), call[1], value)
		default:
			body.writeLine("%s", p.formatAssignment("out."+f.Name(), value, typ, f.Type()))
		}
	}
	if hook := "postProcess" + toCamelCase(c.name, nil); p.lookup(hook) != nil {
		body.writeLine("%s(%s, in)", hook, out)
	}
	from, to := p.formatType(c.sourceType), p.formatType(c.targetType)
	p.output.writeLine("// %[1]s converts %[2]s to %[3]s.\nfunc %[1]s(in %[2]s) (out %[3]s) {\n%[4]sreturn out\n}\n", c.name, from, to, &body)
}

// fieldMatchKey normalizes a field name for matching protobuf fields with Go fields. For example, TtlNs
// matches TTL, and Header matches Request.
func fieldMatchKey(field string) string {
	name := strings.TrimSuffix(field, "Ns")
	if name == "Request" {
		name = "Header"
	}
	return strings.ToLower(name)
}

// findSourceField returns the expression that reads the named field from the source value, and the field's
// type. typ is nil if no field matches.
func findSourceField(from types.Type, name string) (value string, typ types.Type) {
	for _, f := range structFields(from) {
		switch matches := f.Exported() && (f.Name() == name || fieldMatchKey(f.Name()) == name); {
		case matches && isProtoMessage(from):
			getter, _, _ := types.LookupFieldOrMethod(from, true, nil, "Get"+f.Name())
			return "in." + getter.Name() + "()", getter.Type().(*types.Signature).Results().At(0).Type()
		case matches:
			return "in." + f.Name(), f.Type()
		case f.Embedded():
			value, typ = findSourceField(f.Type(), name)
			if typ != nil {
				return value, typ
			}
		}
	}
	return "", nil
}

// formatAssignment returns the statement that converts a value and stores it in target.
func (p *goPackage) formatAssignment(target, value string, from, to types.Type) string {
	if types.Identical(from, to) {
		return target + " = " + value
	}
	if c := p.converterFor(from, to); c != nil {
		switch {
		case isPointer(c.sourceType) && !isPointer(from):
			value = "&" + value
		case isPointer(to) && !isPointer(c.targetType):
			return fmt.Sprintf("if %[2]s != nil {\n%[1]s = new(%[3]s(%[2]s))\n}", target, value, c.name)
		}
		return fmt.Sprintf("%s = %s(%s)", target, c.name, value)
	}
	fromList, _ := from.Underlying().(*types.Slice)
	if toList, _ := to.Underlying().(*types.Slice); fromList != nil && toList != nil {
		each := p.formatAssignment(target+"[i]", "list[i]", fromList.Elem(), toList.Elem())
		return fmt.Sprintf("if list := %s; len(list) > 0 {\n%s = make(%s, len(list))\nfor i := range list {\n%s\n}\n}",
			value, target, p.formatType(to), each)
	}
	// Prevent truncation from turning an out-of-range number into a valid one.
	if to.Underlying().String() == "uint8" && from.Underlying().String() != "uint8" && p.lookup("SaturateUint8") != nil {
		value = "SaturateUint8(" + value + ")"
	}
	return fmt.Sprintf("%s = %s(%s)", target, p.formatType(to), value)
}

// generateFrameConverters generates the protoconv functions that convert frames to commands and results to frames.
func (p *goPackage) generateFrameConverters(engine *goPackage) {
	var commands, responses sourceBuffer
	p.forEachFrameBody("ClientFrame", engine, "command", func(field string, message, command types.Type) {
		commands.writeLine("case *lockstepv1.ClientFrame_%[1]s:\nreturn %[2]s(body.%[1]s)", field, p.converterFor(message, command).name)
	})
	p.output.writeLine("// Command converts a request that must go through the Raft log. It returns nil for other requests.")
	p.output.writeLine("func Command(f *lockstepv1.ClientFrame) engine.Command {")
	p.output.writeLine("switch body := f.GetBody().(type) {\n%s}\nreturn nil\n}\n", &commands)

	p.forEachFrameBody("NodeFrame", engine, "response", func(field string, message, result types.Type) {
		responses.writeLine("case %s:", p.formatType(result))
		responses.writeLine("return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_%[1]s{%[1]s: %[2]s(r)}}", field,
			p.converterFor(result, message).name)
	})
	p.output.writeLine("// response returns nil for a result that has no message.")
	p.output.writeLine("func response(r engine.Result) *lockstepv1.NodeFrame {\nswitch r := r.(type) {\n%s}\nreturn nil\n}\n", &responses)
}

// forEachFrameBody calls visit for each frame body that corresponds to an annotated engine struct, either by
// name or through a converter.
func (p *goPackage) forEachFrameBody(
	frame string, engine *goPackage, verb string, visit func(field string, message, engineType types.Type),
) {
	for _, n := range engine.wireStructs(verb) {
		engineType := types.NewPointer(engine.lookup(n.name).Type())
		for _, body := range frameBodyFields(frame) {
			message := types.NewPointer(p.loadPackage(apiImportPath).lookup(string(body.Message().Name())).Type())
			shared := slices.ContainsFunc(p.converters, func(c *typeConverter) bool {
				return c.canConvert(message, engineType) || c.canConvert(engineType, message)
			})
			if shared || baseTypeName(message) == n.name {
				visit(apiFieldName(body), message, engineType)
			}
		}
	}
}
