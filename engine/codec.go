package engine

import (
	"encoding/binary"
	"time"
)

// codec reads or writes the canonical binary encoding. Each type has a single method for both directions, which
// keeps the encoder and decoder in sync. Encoding never modifies its input, so concurrent readers are safe.
//
// Integers are minimal-length varints (zigzag if signed), and strings are length-prefixed. Every value
// has exactly one encoding, and the decoder rejects any other. After an error, all reads return zero
// values. The decoder checks lengths against the remaining input before allocating.
//
// A codec is four words, so the compiler can keep it in registers. The fast-path methods deliberately
// duplicate code, because sharing a helper would make them too large to inline.
type codec struct {
	// data is the output so far when writing, or the remaining input when reading. It is nil after a
	// decoding error.
	data []byte
	// oneByteVarintLimit is 0x80 when writing, which is the threshold for one-byte varints. It is 0 when reading.
	oneByteVarintLimit uint64
}

func newEncoder(dst []byte) codec { return codec{dst, 0x80} }

func newDecoder(data []byte) codec { return codec{data, 0} }

func (x codec) isEncoding() bool { return x.oneByteVarintLimit != 0 }

func (x codec) failed() bool { return x.data == nil && x.oneByteVarintLimit == 0 }

func (x codec) isFullyDecoded() bool { return x.data != nil && len(x.data) == 0 }

// failUnless records a decoding error if valid is false. It has no effect when writing.
func (x codec) failUnless(valid bool) codec {
	if !valid && x.oneByteVarintLimit == 0 {
		x.data = nil
	}
	return x
}

func (x codec) uint(v *uint64) codec {
	if *v < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uintSlowPath(v)
}

func (x codec) session(v *SessionID) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uintSlowPath((*uint64)(v))
}

func (x codec) owner(v *OwnerID) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uintSlowPath((*uint64)(v))
}

func (x codec) waiter(v *WaiterID) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uintSlowPath((*uint64)(v))
}

func (x codec) token(v *Token) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uintSlowPath((*uint64)(v))
}

func (x codec) uint32(v *uint32) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.uint32SlowPath(v)
}

func (x codec) logTime(v *LogTime) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.boundedIntSlowPath((*int64)(v), int64(MaxLogTime))
}

// boundedDuration encodes a duration from 0 to limit.
func (x codec) boundedDuration(v *time.Duration, limit time.Duration) codec {
	if uint64(*v) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.boundedIntSlowPath((*int64)(v), int64(limit))
}

// elementCount encodes the number of elements that follow. Each element takes at least size bytes.
func (x codec) elementCount(n *int, size int) codec {
	if uint64(*n) < x.oneByteVarintLimit {
		x.data = append(x.data, byte(*n))
		return x
	}
	return x.elementCountSlowPath(n, size)
}

func (x codec) int(v *int64) codec {
	if *v == 0 && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.intSlowPath(v)
}

func (x codec) duration(v *time.Duration) codec {
	if *v == 0 && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.intSlowPath((*int64)(v))
}

func (x codec) bool(v *bool) codec {
	if !*v && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.boolSlowPath(v)
}

func (x codec) string(v *string) codec {
	if *v == "" && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.stringSlowPath(v)
}

func (x codec) byte(v *byte) codec {
	switch {
	case x.oneByteVarintLimit != 0:
		x.data = append(x.data, *v)
	case len(x.data) > 0:
		*v, x.data = x.data[0], x.data[1:]
	default:
		*v, x.data = 0, nil
	}
	return x
}

func (x codec) hash(v *[32]byte) codec {
	switch {
	case x.oneByteVarintLimit != 0:
		x.data = append(x.data, v[:]...)
	case len(x.data) < len(v):
		x.data = nil
	default:
		x.data = x.data[copy(v[:], x.data):]
	}
	return x
}

func (x codec) version(v *Version) codec { return x.uint((*uint64)(v)) }

func (x codec) position(v *Position) codec { return x.uint(&v.Index).uint32(&v.Ordinal) }

// encodeOrDecodeLength encodes the length of a list. The caller encodes the elements.
func encodeOrDecodeLength[T any](x codec, list *[]T, size int) codec {
	n := len(*list)
	x = x.elementCount(&n, size)
	if x.oneByteVarintLimit == 0 && n > 0 {
		*list = make([]T, n)
	}
	return x
}

func (x codec) uintSlowPath(v *uint64) codec {
	switch {
	case x.oneByteVarintLimit != 0 && *v < 1<<14 && *v >= 1<<7:
		x.data = append(x.data, byte(*v)|0x80, byte(*v>>7))
	case x.oneByteVarintLimit != 0:
		x.data = binary.AppendUvarint(x.data, *v)
	case len(x.data) > 0 && x.data[0] < 0x80:
		*v, x.data = uint64(x.data[0]), x.data[1:]
	default:
		u, n := binary.Uvarint(x.data)
		if n <= 0 || n > 1 && u>>(7*(n-1)) == 0 { // reject non-minimal encodings
			*v, x.data = 0, nil
			return x
		}
		*v, x.data = u, x.data[n:]
	}
	return x
}

func (x codec) boundedIntSlowPath(v *int64, limit int64) codec {
	u := uint64(*v)
	x = x.uintSlowPath(&u)
	if x.oneByteVarintLimit != 0 {
		return x
	}
	if u > uint64(limit) {
		u, x.data = 0, nil
	}
	*v = int64(u)
	return x
}

func (x codec) uint32SlowPath(v *uint32) codec {
	u := int64(*v)
	x = x.boundedIntSlowPath(&u, 1<<32-1)
	if x.oneByteVarintLimit == 0 {
		*v = uint32(u)
	}
	return x
}

func (x codec) elementCountSlowPath(n *int, size int) codec {
	u := uint64(*n)
	x = x.uintSlowPath(&u)
	if x.oneByteVarintLimit != 0 {
		return x
	}
	if u > uint64(len(x.data)/size) { // more than the remaining bytes can hold
		u, x.data = 0, nil
	}
	*n = int(u)
	return x
}

func (x codec) intSlowPath(v *int64) codec {
	if x.oneByteVarintLimit != 0 {
		x.data = binary.AppendVarint(x.data, *v)
		return x
	}
	var u uint64
	x = x.uintSlowPath(&u)
	*v = int64(u>>1) ^ -int64(u&1)
	return x
}

func (x codec) boolSlowPath(v *bool) codec {
	b := byte(1)
	x = x.byte(&b)
	if x.oneByteVarintLimit == 0 {
		*v = b == 1
	}
	return x.failUnless(b <= 1)
}

func (x codec) stringSlowPath(v *string) codec {
	if x.oneByteVarintLimit != 0 {
		x.data = append(binary.AppendUvarint(x.data, uint64(len(*v))), *v...)
		return x
	}
	var n int
	x = x.elementCountSlowPath(&n, 1)
	*v, x.data = string(x.data[:n]), x.data[n:]
	return x
}
