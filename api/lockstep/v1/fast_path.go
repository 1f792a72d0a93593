// Package lockstepv1 defines the protocol messages. Most of it is generated from the .proto files.
package lockstepv1

import (
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// The protobuf library uses reflection for frame bodies, which accounted for a fifth of the CPU time
// on a busy leader and its clients. Acquire and release frames use a generated fast path instead. It
// falls back to the library on any unusual input, so only the library ever rejects a malformed
// message. FuzzFrequent checks that the two agree.

// AppendFastPath is a fast path for proto.MarshalOptions.MarshalAppend. It returns false if it cannot encode m.
func AppendFastPath(dst []byte, m proto.Message) ([]byte, bool) {
	e := encoder{buf: dst}
	switch m := m.(type) {
	case *ClientFrame:
		m.encode(&e)
	case *NodeFrame:
		m.encode(&e)
	default:
		return nil, false
	}
	return e.buf, !e.needsFallback
}

// DecodeFastPath is a fast path for proto.Unmarshal. It returns false if it cannot decode payload, in
// which case m may be partially filled.
func DecodeFastPath(payload []byte, m proto.Message) bool {
	d := decoder{unreadBytes: payload}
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
	return !d.needsFallback
}

const maxListElements = 64

type encoder struct {
	buf           []byte
	needsFallback bool
}

func (e *encoder) writeVarint(tag, value uint64) {
	if value != 0 {
		e.buf = binary.AppendUvarint(binary.AppendUvarint(e.buf, tag), value)
	}
}

func (e *encoder) writeString(tag uint64, text string) {
	e.writeVarint(tag, uint64(len(text)))
	e.buf, e.needsFallback = append(e.buf, text...), e.needsFallback || !utf8.ValidString(text)
}

func (e *encoder) writeBytes(tag uint64, data []byte) {
	e.writeVarint(tag, uint64(len(data)))
	e.buf = append(e.buf, data...)
}

// beginMessage starts a nested message. It reserves one byte for the length, which endMessage fills in.
func (e *encoder) beginMessage(tag uint64) int {
	e.buf = append(binary.AppendUvarint(e.buf, tag), 0)
	return len(e.buf)
}

func (e *encoder) endMessage(start int) {
	if length := len(e.buf) - start; length < 0x80 {
		e.buf[start-1] = byte(length)
	} else {
		e.buf = slices.Replace(e.buf, start-1, start, binary.AppendUvarint(nil, uint64(length))...)
	}
}

type decoder struct {
	// unreadBytes is the rest of the innermost message. It is empty after abort.
	unreadBytes   []byte
	needsFallback bool
}

func (d *decoder) abort() { d.unreadBytes, d.needsFallback = nil, true }

func (d *decoder) readVarint() uint64 {
	value, n := binary.Uvarint(d.unreadBytes)
	if n <= 0 {
		d.abort()
		return 0
	}
	d.unreadBytes = d.unreadBytes[n:]
	return value
}

func (d *decoder) readString() string {
	rest := d.enterField(false /* isDuplicate */)
	if !utf8.Valid(d.unreadBytes) {
		d.abort()
	}
	text := string(d.unreadBytes)
	d.leaveField(rest)
	return text
}

func (d *decoder) readBytes() []byte {
	defer d.leaveField(d.enterField(false /* isDuplicate */))
	return slices.Clone(d.unreadBytes)
}

// enterField restricts the decoder to a length-delimited field and returns the remaining bytes, which
// must be passed to leaveField. It aborts if isDuplicate is set, because a duplicate message field
// would need to be merged.
func (d *decoder) enterField(isDuplicate bool) (rest []byte) {
	length := d.readVarint()
	if isDuplicate || length > uint64(len(d.unreadBytes)) {
		d.abort()
		return nil
	}
	d.unreadBytes, rest = d.unreadBytes[:length], d.unreadBytes[length:]
	return rest
}

func (d *decoder) leaveField(rest []byte) {
	if !d.needsFallback {
		d.unreadBytes = rest
	}
}
