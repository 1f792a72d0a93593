package main

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// enum describes a protobuf enum. Value numbers are preserved.
type enum struct {
	// of is the protobuf enum name, and prefix is the prefix for its Go constants.
	of, prefix string
	// own lists additional values, numbered after the protobuf ones.
	own []string
	// numbers is set if histories store values as numbers instead of names.
	numbers bool
}

func (g *generator) enum(e enum) {
	d := find[protoreflect.EnumDescriptor](e.of)
	common := strings.TrimSuffix(string(d.Values().ByNumber(0).Name()), "UNSPECIFIED")
	var values []string
	for i := 1; i < d.Values().Len(); i++ {
		v := d.Values().Get(i)
		for len(values) < int(v.Number()) {
			values = append(values, "")
		}
		values[v.Number()-1] = strings.ToLower(strings.TrimPrefix(nameOf(v), common))
	}
	g.history.line("// %s mirrors %s and uses the same numeric values.", nameOf(d), d.FullName())
	g.constants(nameOf(d), e.prefix, slices.Concat(values, e.own))
	g.methods(nameOf(d), !e.numbers)
}

// constants generates an enum type, its constants and their names. Values are numbered from 1, and an
// empty entry leaves that value unused.
func (g *generator) constants(name, prefix string, values []string) {
	var constants, words source
	for i, v := range values {
		if v != "" {
			constants.line("%s %s = %d", prefix+goName(v), name, i+1)
			words.line("%s: %q,", prefix+goName(v), strings.ReplaceAll(v, "_", "-"))
		}
	}
	g.history.line("type %s uint8\n\nconst (\n%s)\n\nvar %sNames = enumNames{\n%s}\n", name, &constants, private(name), &words)
}

// methods generates an enum's String method and, optionally, its text marshaling methods.
func (g *generator) methods(name string, marshalled bool) {
	text := "// String returns the value's name.\nfunc (v %[1]s) String() string { return %[2]sNames.format(uint8(v)) }\n"
	if marshalled {
		text += `
// MarshalText implements encoding.TextMarshaler.
func (v %[1]s) MarshalText() ([]byte, error) { return %[2]sNames.marshal(uint8(v)) }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *%[1]s) UnmarshalText(text []byte) error { return %[2]sNames.unmarshal((*uint8)(v), text) }
`
	}
	g.history.line(text, name, private(name))
}

// events generates the event kinds and maps each to its struct.
func (g *generator) events() {
	g.history.line("// Kind identifies an event type. Each kind is documented on the struct of the same name.")
	g.constants("Kind", "Kind", events)
	g.methods("Kind", true /* marshalled */)
	var cases source
	for _, e := range events {
		g.history.line("// Kind implements Event.\nfunc (%[1]s) Kind() Kind { return Kind%[1]s }\n", goName(e))
		cases.line("case Kind%[1]s:\nreturn decode[%[1]s](text)", goName(e))
	}
	g.history.line("func decodeEvent(kind Kind, text []byte) (Event, error) {\nswitch kind {\n%s}", &cases)
	g.history.line("return nil, fmt.Errorf(%q, ErrSyntax)\n}\n", "%w: kind is missing")
}
