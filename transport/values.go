package transport

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// MaxRequestProtoValues limits the number of fields and list elements in a client request. A size
// limit is not enough, because two bytes on the wire can decode to a 100-byte struct. The largest
// valid ACL has about 42,000 values.
const MaxRequestProtoValues = 48 << 10

// MaxRequestBytes is the maximum size of an encoded client request.
const MaxRequestBytes = 1 << 20

// DecodeRequest is like DecodeMessage for untrusted input. It rejects payloads with more than
// MaxRequestProtoValues values.
func DecodeRequest(payload []byte, m proto.Message) error {
	if len(payload) > MaxRequestProtoValues && CountProtoValues(payload, m.ProtoReflect().Descriptor()) > MaxRequestProtoValues {
		return fmt.Errorf("%w: request has more than %d fields and list elements", ErrMalformed, MaxRequestProtoValues)
	}
	return DecodeMessage(payload, m)
}

// CountProtoValues returns an upper bound on the number of fields and list elements in an encoded
// message, including nested ones. It does not allocate, and stops at malformed data. The message
// type must not be recursive.
func CountProtoValues(data []byte, desc protoreflect.MessageDescriptor) (n int) {
	for len(data) > 0 {
		number, kind, length := protowire.ConsumeField(data)
		if length < 0 {
			break
		}
		n++
		if field := desc.Fields().ByNumber(number); field != nil && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(data)
			inner, _ := protowire.ConsumeBytes(data[tag:])
			if field.Message() != nil {
				n += CountProtoValues(inner, field.Message())
			} else if field.IsPacked() {
				n += len(inner)
			}
		}
		data = data[length:]
	}
	return n
}
