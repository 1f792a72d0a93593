package main

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// enumSpec describes a protobuf enum. Value numbers are preserved.
type enumSpec struct {
	// constPrefix is the prefix for the Go constants.
	protoName, constPrefix string
	// extraValues lists additional values, numbered after the protobuf ones.
	extraValues []string
	// storeAsNumbers is set if histories store values as numbers instead of names.
	storeAsNumbers bool
}

func (g *generator) writeHistoryEnum(e enumSpec) {
	d := mustFindDescriptor[protoreflect.EnumDescriptor](e.protoName)
	common := strings.TrimSuffix(string(d.Values().ByNumber(0).Name()), "UNSPECIFIED")
	var values []string
	for i := 1; i < d.Values().Len(); i++ {
		v := d.Values().Get(i)
		for len(values) < int(v.Number()) {
			values = append(values, "")
		}
		values[v.Number()-1] = strings.ToLower(strings.TrimPrefix(historyNameFromProto(v), common))
	}
	g.historyCode.writeLine("// %s mirrors %s and uses the same numeric values.", historyNameFromProto(d), d.FullName())
	g.writeEnumConstants(historyNameFromProto(d), e.constPrefix, slices.Concat(values, e.extraValues))
	g.writeEnumMethods(historyNameFromProto(d), !e.storeAsNumbers)
}

// writeEnumConstants generates an enum type, its constants and their names. Values are numbered from 1, and an
// empty entry leaves that value unused.
func (g *generator) writeEnumConstants(name, prefix string, values []string) {
	var constants, words sourceBuffer
	for i, v := range values {
		if v != "" {
			constants.writeLine("%s %s = %d", prefix+goNameFromHistoryName(v), name, i+1)
			words.writeLine("%s: %q,", prefix+goNameFromHistoryName(v), strings.ReplaceAll(v, "_", "-"))
		}
	}
	g.historyCode.writeLine("type %s uint8\n\nconst (\n%s)\n\nvar %sNames = enumNames{\n%s}\n", name, &constants, unexportedName(name), &words)
}

// writeEnumMethods generates an enum's String method and, optionally, its text marshaling methods.
func (g *generator) writeEnumMethods(name string, marshalled bool) {
	text := "// String returns the value's name.\nfunc (v %[1]s) String() string { return %[2]sNames.format(uint8(v)) }\n"
	if marshalled {
		text += `
// MarshalText implements encoding.TextMarshaler.
func (v %[1]s) MarshalText() ([]byte, error) { return %[2]sNames.marshal(uint8(v)) }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *%[1]s) UnmarshalText(text []byte) error { return %[2]sNames.unmarshal((*uint8)(v), text) }
`
	}
	g.historyCode.writeLine(text, name, unexportedName(name))
}

func (g *generator) writeEventKinds() {
	g.historyCode.writeLine("// Kind identifies an event type. Each kind is documented on the struct of the same name.")
	g.writeEnumConstants("Kind", "Kind", historyEventKinds)
	g.writeEnumMethods("Kind", true /* marshalled */)
	var cases sourceBuffer
	for _, e := range historyEventKinds {
		g.historyCode.writeLine("// Kind implements Event.\nfunc (%[1]s) Kind() Kind { return Kind%[1]s }\n", goNameFromHistoryName(e))
		cases.writeLine("case Kind%[1]s:\nreturn decode[%[1]s](text)", goNameFromHistoryName(e))
	}
	g.historyCode.writeLine("func decodeEvent(kind Kind, text []byte) (Event, error) {\nswitch kind {\n%s}", &cases)
	g.historyCode.writeLine("return nil, fmt.Errorf(%q, ErrSyntax)\n}\n", "%w: kind is missing")
}
