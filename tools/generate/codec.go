package main

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// hotPathMessages lists the hot-path messages that get generated codecs; see api/lockstep/v1/fast_path.go. The
// codecs fall back to the protobuf library for other messages, optional numbers, and repeated fields
// other than keys and limits.
var hotPathMessages = []protoreflect.Name{
	"ClientFrame", "RequestHeader", "Acquire", "Release", "NodeFrame", "Granted", "Queued", "Released", "Grant", "Position",
	"AcquireLease", "ReleaseLease", "ChangeKeys", "KeyChange", "Keys", "KeyState", "TakePermits", "RateLimit", "RateDecision",
}

func hasGeneratedCodec(f protoreflect.FieldDescriptor) bool {
	return (!f.IsList() || f.Name() == "keys" || f.Name() == "limits") && !f.HasOptionalKeyword() &&
		(f.Message() == nil || slices.Contains(hotPathMessages, f.Message().Name()))
}

func (g *generator) generateCodecs() *sourceBuffer {
	s := new(sourceBuffer)
	for _, name := range hotPathMessages {
		m := mustFindDescriptor[protoreflect.MessageDescriptor](string(name))
		var fields []protoreflect.FieldDescriptor
		for i := range m.Fields().Len() {
			fields = append(fields, m.Fields().Get(i))
		}
		slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return int(a.Number() - b.Number()) })
		s.writeEncodeMethod(m, fields)
		s.writeLine("func (x *%s) decode(d *decoder) {\nfor len(d.unreadBytes) > 0 {\nswitch d.readVarint() {", name)
		for _, f := range fields {
			if hasGeneratedCodec(f) {
				s.writeLine("case %d:\n%s", wireTag(f), g.formatDecodeStatements(f))
			}
		}
		s.writeLine("default:\nd.abort()\n}\n}\n}\n")
	}
	s.writeLine("// BodyName returns the name of the field that is the body, or \"\" if there is none.")
	s.writeLine("func (x *ClientFrame) BodyName() protoreflect.Name {\nswitch x.GetBody().(type) {")
	for _, f := range frameBodyFields("ClientFrame") {
		s.writeLine("case *ClientFrame_%s:\nreturn %q", apiFieldName(f), f.Name())
	}
	s.writeLine("}\nreturn \"\"\n}")
	return s
}

func wireTag(f protoreflect.FieldDescriptor) uint64 {
	if f.Message() != nil || f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind {
		return protowire.EncodeTag(f.Number(), protowire.BytesType)
	}
	return protowire.EncodeTag(f.Number(), protowire.VarintType)
}

// writeEncodeMethod generates a message's encode method. Like the protobuf library, it writes the fields in
// field number order, followed by the body oneof.
func (s *sourceBuffer) writeEncodeMethod(m protoreflect.MessageDescriptor, fields []protoreflect.FieldDescriptor) {
	const nested = "begin := e.beginMessage(%d)\n%s.encode(e)\ne.endMessage(begin)"
	s.writeLine("func (x *%s) encode(e *encoder) {\nif x == nil || len(x.unknownFields) > 0 {\ne.needsFallback = true\nreturn\n}", m.Name())
	for _, f := range fields {
		switch value := "x." + apiFieldName(f); {
		case f.ContainingOneof() != nil && !f.HasOptionalKeyword():
		case !hasGeneratedCodec(f):
			s.writeLine("e.needsFallback = e.needsFallback || %s != nil", value)
		case f.IsList():
			s.writeLine("for _, element := range %s {\n"+nested+"\n}", value, wireTag(f), "element")
		case f.Message() != nil:
			s.writeLine("if %s != nil {\n"+nested+"\n}", value, wireTag(f), value)
		case f.Kind() == protoreflect.StringKind:
			s.writeLine("e.writeString(%d, %s)", wireTag(f), value)
		case f.Kind() == protoreflect.BytesKind:
			s.writeLine("e.writeBytes(%d, %s)", wireTag(f), value)
		case f.Kind() == protoreflect.BoolKind:
			s.writeLine("e.writeVarint(%d, protowire.EncodeBool(%s))", wireTag(f), value)
		default:
			s.writeLine("e.writeVarint(%d, uint64(%s))", wireTag(f), value)
		}
	}
	if m.Oneofs().ByName("body") != nil {
		s.writeLine("switch body := x.Body.(type) {")
		for _, f := range fields {
			if f.ContainingOneof() != nil && hasGeneratedCodec(f) {
				s.writeLine("case *%s_%s:\n"+nested, m.Name(), apiFieldName(f), wireTag(f), "body."+apiFieldName(f))
			}
		}
		s.writeLine("default:\ne.needsFallback = true\n}")
	}
	s.writeLine("}\n")
}

func (g *generator) formatDecodeStatements(f protoreflect.FieldDescriptor) string {
	switch name, kind, oneof := apiFieldName(f), f.Kind(), f.ContainingOneof(); {
	case oneof != nil && (oneof.Name() != "body" || f.Message() == nil):
	case oneof != nil:
		return fmt.Sprintf("rest, body := d.enterField(x.Body != nil), &%[1]s_%[2]s{new(%[3]s)}\n"+
			"x.Body = body\nbody.%[2]s.decode(d)\nd.leaveField(rest)", f.Parent().Name(), name, f.Message().Name())
	case f.IsList():
		return fmt.Sprintf("rest, element := d.enterField(len(x.%[1]s) == maxListElements), new(%[2]s)\n"+
			"x.%[1]s = append(x.%[1]s, element)\nelement.decode(d)\nd.leaveField(rest)", name, f.Message().Name())
	case f.Message() != nil:
		return fmt.Sprintf("rest := d.enterField(x.%[1]s != nil)\nx.%[1]s = new(%[2]s)\n"+
			"x.%[1]s.decode(d)\nd.leaveField(rest)", name, f.Message().Name())
	case kind == protoreflect.StringKind:
		return fmt.Sprintf("x.%s = d.readString()", name)
	case kind == protoreflect.BytesKind:
		return fmt.Sprintf("x.%s = d.readBytes()", name)
	case kind == protoreflect.BoolKind:
		return fmt.Sprintf("x.%s = d.readVarint() != 0", name)
	case kind == protoreflect.EnumKind:
		return fmt.Sprintf("x.%s = %s(d.readVarint())", name, f.Enum().Name())
	case kind == protoreflect.Uint64Kind, kind == protoreflect.Uint32Kind, kind == protoreflect.Int64Kind:
		return fmt.Sprintf("x.%s = %v(d.readVarint())", name, kind)
	}
	g.recordError("%s is part of a frequent message, and codec.go has no encoding for its type", qualifiedProtoName(f))
	return ""
}
