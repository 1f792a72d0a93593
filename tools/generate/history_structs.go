package main

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// messageSpec describes a protobuf message for which a history struct is generated.
type messageSpec struct {
	protoName string
	// extraFields lists additional fields that are not in the message.
	extraFields []fieldSpec
	// If useSlices is true, repeated fields are generated as slices, which makes the struct
	// non-comparable. Otherwise, they use history.List.
	useSlices bool
	// skipTrafficLog is set if package trafficlog never sees this message.
	skipTrafficLog bool
}

// unionSpec merges a frame's body types into one struct with a kind field. Fields with the same name are shared.
type unionSpec struct {
	name, frameMessage, doc string
	// These fields select the union's kinds, in numbering order. extraKinds have no protobuf message.
	extraKinds        []string
	frameBodyFilter   func(body protoreflect.FieldDescriptor) bool
	trailingBodyNames []protoreflect.Name
	// extraFields lists additional fields that are not in any message.
	extraFields []fieldSpec
}

type fieldSpec struct {
	// goType is the type in package history.
	jsonKey, goType string
	// doc is the field comment, without the leading name. valueExpr reads the field from the message.
	doc, valueExpr string
}

// hasField reports whether f's message type has a field with the given name.
func hasField(f protoreflect.FieldDescriptor, name protoreflect.Name) bool {
	return f.Message().Fields().ByName(name) != nil
}

func (g *generator) writeHistoryMessage(n messageSpec) {
	m := mustFindDescriptor[protoreflect.MessageDescriptor](n.protoName)
	name, fields := historyNameFromProto(m), historyFields(m, "m", n.useSlices)
	g.historyCode.writeLine("// %s mirrors %s. See that message for field documentation.", name, m.FullName())
	g.writeStruct(name, slices.Concat(fields, n.extraFields))
	if !n.skipTrafficLog {
		g.trafficLogCode.writeLine("func %sOf(m *lockstepv1.%s) history.%s {",
			unexportedName(name), strings.ReplaceAll(n.protoName, ".", "_"), name)
		g.trafficLogCode.writeLine("return history.%s{\n%s}\n}\n", name, compositeLiteralFields(fields))
	}
}

func (g *generator) writeHistoryUnion(u unionSpec) {
	bodies := slices.DeleteFunc(frameBodyFields(u.frameMessage), func(f protoreflect.FieldDescriptor) bool { return !u.frameBodyFilter(f) })
	for _, name := range u.trailingBodyNames {
		bodies = append(bodies, mustFindDescriptor[protoreflect.FieldDescriptor](u.frameMessage+"."+string(name)))
	}

	kinds, all := slices.Clone(u.extraKinds), []fieldSpec{{jsonKey: "kind", goType: u.name + "Kind"}}
	g.trafficLogCode.writeLine("// %sOf returns the zero %s for a body that has no kind.", unexportedName(u.name), u.name)
	g.trafficLogCode.writeLine("func %sOf(f *lockstepv1.%s) history.%s {\nswitch b := f.GetBody().(type) {",
		unexportedName(u.name), u.frameMessage, u.name)
	for _, body := range bodies {
		fields := historyFields(body.Message(), "b."+apiFieldName(body), false /* asSlices */)
		kinds, all = append(kinds, historyNameFromProto(body)), append(all, fields...)
		g.trafficLogCode.writeLine("case *lockstepv1.%s_%s:", u.frameMessage, apiFieldName(body))
		g.trafficLogCode.writeLine("return history.%[1]s{\nKind: history.%[1]s%s,\n%s}",
			u.name, goNameFromHistoryName(historyNameFromProto(body)), compositeLiteralFields(fields))
	}
	g.trafficLogCode.writeLine("}\nreturn history.%s{}\n}\n", u.name)

	g.historyCode.writeLine("// %s is %s.\n// It combines the fields of the body messages in %s.",
		u.name, u.doc, protoPackagePrefix+u.frameMessage)
	g.historyCode.writeLine("// The kind determines which fields are set; all others are zero.")
	g.writeStruct(u.name, append(all, u.extraFields...))
	g.historyCode.writeLine("// %sKind identifies the type of a %[1]s. Its numeric values are not stable and are never persisted.", u.name)
	g.writeEnumConstants(u.name+"Kind", u.name, kinds)
	g.writeEnumMethods(u.name+"Kind", true /* marshalled */)
}

// writeStruct generates a struct declaration, merging fields that have the same JSON key.
func (g *generator) writeStruct(name string, fields []fieldSpec) {
	types := map[string]string{}
	g.historyCode.writeLine("type %s struct {", name)
	for _, f := range fields {
		if typ, declared := types[f.jsonKey]; declared {
			if typ != f.goType {
				g.recordError("%s.%s would be both %s and %s: rename one in history_tables.go", name, f.jsonKey, typ, f.goType)
			}
			continue
		}
		types[f.jsonKey] = f.goType
		tag := f.jsonKey + ",omitzero"
		if f.goType == "uint64" && slices.Contains(jsonStringFields, f.jsonKey) {
			tag += ",string"
		}
		if f.doc != "" {
			g.historyCode.writeLine("// %s %s.", goNameFromHistoryName(f.jsonKey), f.doc)
		}
		g.historyCode.writeLine("%s %s `json:%q`", goNameFromHistoryName(f.jsonKey), f.goType, tag)
	}
	g.historyCode.writeLine("}\n")
}

// compositeLiteralFields returns composite literal elements that copy the fields from the protobuf message.
func compositeLiteralFields(fields []fieldSpec) *sourceBuffer {
	s := new(sourceBuffer)
	for _, f := range fields {
		s.writeLine("%s: %s,", goNameFromHistoryName(f.jsonKey), f.valueExpr)
	}
	return s
}

// historyFields returns the message fields that histories record. from is an expression for the message.
func historyFields(m protoreflect.MessageDescriptor, from string, asSlices bool) (fields []fieldSpec) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		get := from + ".Get" + apiFieldName(f) + "()"
		if slices.Contains(omittedFields, qualifiedProtoName(f)) {
			continue
		}
		if f.Message() != nil && slices.Contains(inlinedMessages, f.Message().Name()) {
			fields = append(fields, historyFields(f.Message(), get, asSlices)...)
			continue
		}
		typ, convert := historyFieldType(f)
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
		fields = append(fields, fieldSpec{jsonKey: historyNameFromProto(f), goType: typ, valueExpr: value})
	}
	return fields
}

// historyFieldType returns the history type for a field or its elements, and the trafficlog conversion function.
func historyFieldType(f protoreflect.FieldDescriptor) (typ, convert string) {
	switch {
	case f.Message() != nil:
		return historyNameFromProto(f.Message()), unexportedName(historyNameFromProto(f.Message())) + "Of"
	case f.Enum() != nil:
		return historyNameFromProto(f.Enum()), "history." + historyNameFromProto(f.Enum())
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
