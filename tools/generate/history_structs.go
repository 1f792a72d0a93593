package main

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// mapping describes a protobuf message for which a history struct is generated.
type mapping struct {
	message string
	// own lists additional fields that are not in the message.
	own []field
	// If slices is true, repeated fields are generated as slices, which makes the struct non-comparable.
	// Otherwise, they use history.List.
	slices bool
	// unobserved is set if package trafficlog never sees this message.
	unobserved bool
}

// union merges a frame's body types into one struct with a kind field. Fields with the same name are shared.
type union struct {
	name, frame, doc string
	// These fields select the union's kinds, in numbering order. ownKinds lists the kinds that have no
	// protobuf message, has selects frame bodies, and last names additional bodies to append.
	ownKinds []string
	has      func(body protoreflect.FieldDescriptor) bool
	last     []protoreflect.Name
	// own lists additional fields that are not in any message.
	own []field
}

// field describes a generated struct field.
type field struct {
	// key is the JSON name, and typ is the Go type in package history.
	key, typ string
	// doc is the field comment, without the leading name. value is the expression that reads the field
	// from the message.
	doc, value string
}

// hasField reports whether f's message type has a field with the given name.
func hasField(f protoreflect.FieldDescriptor, name protoreflect.Name) bool {
	return f.Message().Fields().ByName(name) != nil
}

func (g *generator) mapping(n mapping) {
	m := find[protoreflect.MessageDescriptor](n.message)
	name, fields := nameOf(m), fieldsOf(m, "m", n.slices)
	g.history.line("// %s mirrors %s. See that message for field documentation.", name, m.FullName())
	g.structure(name, slices.Concat(fields, n.own))
	if !n.unobserved {
		g.observe.line("func %sOf(m *lockstepv1.%s) history.%s {", private(name), strings.ReplaceAll(n.message, ".", "_"), name)
		g.observe.line("return history.%s{\n%s}\n}\n", name, literal(fields))
	}
}

func (g *generator) union(u union) {
	bodies := slices.DeleteFunc(bodiesOf(u.frame), func(f protoreflect.FieldDescriptor) bool { return !u.has(f) })
	for _, name := range u.last {
		bodies = append(bodies, find[protoreflect.FieldDescriptor](u.frame+"."+string(name)))
	}

	kinds, all := slices.Clone(u.ownKinds), []field{{key: "kind", typ: u.name + "Kind"}}
	g.observe.line("// %sOf returns the zero %s for a body that has no kind.", private(u.name), u.name)
	g.observe.line("func %sOf(f *lockstepv1.%s) history.%s {\nswitch b := f.GetBody().(type) {", private(u.name), u.frame, u.name)
	for _, body := range bodies {
		fields := fieldsOf(body.Message(), "b."+apiName(body), false /* slices */)
		kinds, all = append(kinds, nameOf(body)), append(all, fields...)
		g.observe.line("case *lockstepv1.%s_%s:", u.frame, apiName(body))
		g.observe.line("return history.%[1]s{\nKind: history.%[1]s%s,\n%s}", u.name, goName(nameOf(body)), literal(fields))
	}
	g.observe.line("}\nreturn history.%s{}\n}\n", u.name)

	g.history.line("// %s is %s.\n// It combines the fields of the body messages in %s.", u.name, u.doc, protocol+u.frame)
	g.history.line("// The kind determines which fields are set; all others are zero.")
	g.structure(u.name, append(all, u.own...))
	g.history.line("// %sKind identifies the type of a %[1]s. Its numeric values are not stable and are never persisted.", u.name)
	g.constants(u.name+"Kind", u.name, kinds)
	g.methods(u.name+"Kind", true /* marshalled */)
}

// structure generates a struct declaration, merging fields that have the same JSON key.
func (g *generator) structure(name string, fields []field) {
	types := map[string]string{}
	g.history.line("type %s struct {", name)
	for _, f := range fields {
		if typ, declared := types[f.key]; declared {
			if typ != f.typ {
				g.fail("%s.%s would be both %s and %s: rename one in history_tables.go", name, f.key, typ, f.typ)
			}
			continue
		}
		types[f.key] = f.typ
		tag := f.key + ",omitzero"
		if f.typ == "uint64" && slices.Contains(quoted, f.key) {
			tag += ",string"
		}
		if f.doc != "" {
			g.history.line("// %s %s.", goName(f.key), f.doc)
		}
		g.history.line("%s %s `json:%q`", goName(f.key), f.typ, tag)
	}
	g.history.line("}\n")
}

// literal returns composite literal elements that copy the fields from the protobuf message.
func literal(fields []field) *source {
	s := new(source)
	for _, f := range fields {
		s.line("%s: %s,", goName(f.key), f.value)
	}
	return s
}

// fieldsOf returns the message fields that histories record. from is an expression for the message.
func fieldsOf(m protoreflect.MessageDescriptor, from string, asSlices bool) (fields []field) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		get := from + ".Get" + apiName(f) + "()"
		if slices.Contains(omitted, fullName(f)) {
			continue
		}
		if f.Message() != nil && slices.Contains(inlined, f.Message().Name()) {
			fields = append(fields, fieldsOf(f.Message(), get, asSlices)...)
			continue
		}
		typ, convert := typeOf(f)
		value := get
		switch {
		case f.IsList() && convert == "":
			typ, value = "List["+typ+"]", fmt.Sprintf("history.ListOf(%s...)", get)
		case f.IsList() && asSlices:
			typ, value = "[]"+typ, fmt.Sprintf("convertEach(%s, %s)", get, convert)
		case f.IsList():
			typ, value = "List["+typ+"]", fmt.Sprintf("history.ListOf(convertEach(%s, %s)...)", get, convert)
		case convert != "":
			value = convert + "(" + get + ")"
		}
		fields = append(fields, field{key: nameOf(f), typ: typ, value: value})
	}
	return fields
}

// typeOf returns the history type for a field or its elements, and the trafficlog conversion function.
func typeOf(f protoreflect.FieldDescriptor) (typ, convert string) {
	switch {
	case f.Message() != nil:
		return nameOf(f.Message()), private(nameOf(f.Message())) + "Of"
	case f.Enum() != nil:
		return nameOf(f.Enum()), "history." + nameOf(f.Enum())
	case f.Name() == "permissions":
		return "Permissions", "history.Permissions"
	case strings.HasSuffix(string(f.Name()), "_ns"):
		return "time.Duration", "time.Duration"
	case f.Kind() == protoreflect.BytesKind: // workloads only write text, since JSON cannot hold arbitrary bytes
		return "string", "string"
	case f.Kind() == protoreflect.Fixed64Kind:
		return "uint64", ""
	}
	return f.Kind().String(), ""
}
