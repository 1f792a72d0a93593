// Package lockstepv1 has the messages of the protocol. All of it is generated, except for this file and sources.go.
package lockstepv1

import (
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// The protobuf library handles the body of a frame by reflection, which took a fifth of the time of a busy leader and of its clients.
// So the frames of acquires and releases have generated code. It gives up at anything unusual, and the library then does the
// work: only the library decides what is malformed. FuzzFrequent compares the two.

// AppendFrequent appends the same bytes as proto.MarshalOptions.MarshalAppend, or returns false.
func AppendFrequent(dst []byte, m proto.Message) ([]byte, bool) {
	e := encoder{bytes: dst}
	switch m := m.(type) {
	case *ClientFrame:
		m.encode(&e)
	case *NodeFrame:
		m.encode(&e)
	default:
		return nil, false
	}
	return e.bytes, !e.gaveUp
}

// DecodeFrequent has the same effect as proto.Unmarshal, or returns false. In that case m may be partly filled.
func DecodeFrequent(payload []byte, m proto.Message) bool {
	d := decoder{rest: payload}
	switch m := m.(type) {
	case *ClientFrame:
		m.Reset()
		m.decode(&d)
	case *NodeFrame:
		m.Reset()
		m.decode(&d)
	default:
		return false
	}
	return !d.gaveUp
}

// maxElements is the longest list that a decoder accepts.
const maxElements = 64

type encoder struct {
	bytes  []byte
	gaveUp bool
}

func (e *encoder) number(tag, value uint64) {
	if value != 0 {
		e.bytes = binary.AppendUvarint(binary.AppendUvarint(e.bytes, tag), value)
	}
}

func (e *encoder) text(tag uint64, text string) {
	e.number(tag, uint64(len(text)))
	e.bytes, e.gaveUp = append(e.bytes, text...), e.gaveUp || !utf8.ValidString(text)
}

func (e *encoder) data(tag uint64, data []byte) {
	e.number(tag, uint64(len(data)))
	e.bytes = append(e.bytes, data...)
}

// begin reserves one byte for the length of a message, which end fills in.
func (e *encoder) begin(tag uint64) int {
	e.bytes = append(binary.AppendUvarint(e.bytes, tag), 0)
	return len(e.bytes)
}

func (e *encoder) end(begin int) {
	if length := len(e.bytes) - begin; length < 0x80 {
		e.bytes[begin-1] = byte(length)
	} else {
		e.bytes = slices.Replace(e.bytes, begin-1, begin, binary.AppendUvarint(nil, uint64(length))...)
	}
}

type decoder struct {
	// rest is what remains of the innermost message. It is empty once the decoder has given up.
	rest   []byte
	gaveUp bool
}

func (d *decoder) giveUp() { d.rest, d.gaveUp = nil, true }

func (d *decoder) number() uint64 {
	value, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.giveUp()
		return 0
	}
	d.rest = d.rest[n:]
	return value
}

func (d *decoder) text() string {
	rest := d.enter(false /* again */)
	if !utf8.Valid(d.rest) {
		d.giveUp()
	}
	text := string(d.rest)
	d.leave(rest)
	return text
}

func (d *decoder) data() []byte {
	defer d.leave(d.enter(false /* again */))
	return slices.Clone(d.rest)
}

// enter narrows the decoder to a field with a length, and returns what follows, for leave. A message that occurs again would
// have to be merged.
func (d *decoder) enter(again bool) (rest []byte) {
	length := d.number()
	if again || length > uint64(len(d.rest)) {
		d.giveUp()
		return nil
	}
	d.rest, rest = d.rest[:length], d.rest[length:]
	return rest
}

func (d *decoder) leave(rest []byte) {
	if !d.gaveUp {
		d.rest = rest
	}
}
