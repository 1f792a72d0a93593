package transport

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// MaxValues bounds the fields and list elements of a client's request. Two bytes can decode to a message of a hundred, so a bound on
// the length is not enough. The largest access control list has about 42,000.
const MaxValues = 48 << 10

// DecodeRequest is like DecodeMessage for what a client has sent. It rejects a payload with more than MaxValues.
func DecodeRequest(payload []byte, m proto.Message) error {
	if len(payload) > MaxValues && CountValues(payload, m.ProtoReflect().Descriptor()) > MaxValues {
		return fmt.Errorf("%w: it has more than %d fields and list elements", ErrMalformed, MaxValues)
	}
	return DecodeMessage(payload, m)
}

// CountValues returns how many fields and list elements an encoded message has at all levels, at most. It allocates nothing, and stops
// at malformed bytes. The type must not be recursive.
func CountValues(data []byte, of protoreflect.MessageDescriptor) (n int) {
	for len(data) > 0 {
		number, kind, length := protowire.ConsumeField(data)
		if length < 0 {
			break
		}
		n++
		if field := of.Fields().ByNumber(number); field != nil && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(data)
			inner, _ := protowire.ConsumeBytes(data[tag:])
			if field.Message() != nil {
				n += CountValues(inner, field.Message())
			} else if field.IsPacked() {
				n += len(inner)
			}
		}
		data = data[length:]
	}
	return n
}
