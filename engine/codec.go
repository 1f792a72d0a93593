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
// duplicate code, because sharing a helper would make them too large to inline. Methods whose names
// start with "any" are the slow paths.
type codec struct {
	// data is the output so far when writing, or the remaining input when reading. It is nil after a
	// decoding error.
	data []byte
	// short is 0x80 when writing, which is the threshold for one-byte varints. It is 0 when reading.
	short uint64
}

func writer(dst []byte) codec { return codec{dst, 0x80} }

func reader(data []byte) codec { return codec{data, 0} }

func (x codec) writes() bool { return x.short != 0 }

// failed reports whether a decoding error has occurred.
func (x codec) failed() bool { return x.data == nil && x.short == 0 }

// done reports whether the entire input was decoded successfully.
func (x codec) done() bool { return x.data != nil && len(x.data) == 0 }

// must records a decoding error if valid is false. It has no effect when writing.
func (x codec) must(valid bool) codec {
	if !valid && x.short == 0 {
		x.data = nil
	}
	return x
}

func (x codec) uint(v *uint64) codec {
	if *v < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint(v)
}

func (x codec) session(v *SessionID) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint((*uint64)(v))
}

func (x codec) owner(v *OwnerID) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint((*uint64)(v))
}

func (x codec) waiter(v *WaiterID) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint((*uint64)(v))
}

func (x codec) token(v *Token) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint((*uint64)(v))
}

func (x codec) uint32(v *uint32) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUint32(v)
}

func (x codec) logTime(v *LogTime) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUpTo((*int64)(v), int64(MaxLogTime))
}

// span encodes a duration from 0 to limit.
func (x codec) span(v *time.Duration, limit time.Duration) codec {
	if uint64(*v) < x.short {
		x.data = append(x.data, byte(*v))
		return x
	}
	return x.anyUpTo((*int64)(v), int64(limit))
}

// count encodes the number of elements that follow. Each element takes at least size bytes.
func (x codec) count(n *int, size int) codec {
	if uint64(*n) < x.short {
		x.data = append(x.data, byte(*n))
		return x
	}
	return x.anyCount(n, size)
}

func (x codec) int(v *int64) codec {
	if *v == 0 && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyInt(v)
}

func (x codec) duration(v *time.Duration) codec {
	if *v == 0 && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyInt((*int64)(v))
}

func (x codec) bool(v *bool) codec {
	if !*v && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyBool(v)
}

func (x codec) string(v *string) codec {
	if *v == "" && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyString(v)
}

func (x codec) byte(v *byte) codec {
	switch {
	case x.short != 0:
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
	case x.short != 0:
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

// elements encodes the length of a list. The caller encodes the elements.
func elements[T any](x codec, list *[]T, size int) codec {
	n := len(*list)
	x = x.count(&n, size)
	if x.short == 0 && n > 0 {
		*list = make([]T, n)
	}
	return x
}

func (x codec) anyUint(v *uint64) codec {
	switch {
	case x.short != 0 && *v < 1<<14 && *v >= 1<<7:
		x.data = append(x.data, byte(*v)|0x80, byte(*v>>7))
	case x.short != 0:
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

func (x codec) anyUpTo(v *int64, limit int64) codec {
	u := uint64(*v)
	x = x.anyUint(&u)
	if x.short != 0 {
		return x
	}
	if u > uint64(limit) {
		u, x.data = 0, nil
	}
	*v = int64(u)
	return x
}

func (x codec) anyUint32(v *uint32) codec {
	u := int64(*v)
	x = x.anyUpTo(&u, 1<<32-1)
	if x.short == 0 {
		*v = uint32(u)
	}
	return x
}

func (x codec) anyCount(n *int, size int) codec {
	u := uint64(*n)
	x = x.anyUint(&u)
	if x.short != 0 {
		return x
	}
	if u > uint64(len(x.data)/size) { // more than the remaining bytes can hold
		u, x.data = 0, nil
	}
	*n = int(u)
	return x
}

func (x codec) anyInt(v *int64) codec {
	if x.short != 0 {
		x.data = binary.AppendVarint(x.data, *v)
		return x
	}
	var u uint64
	x = x.anyUint(&u)
	*v = int64(u>>1) ^ -int64(u&1)
	return x
}

func (x codec) anyBool(v *bool) codec {
	b := byte(1)
	x = x.byte(&b)
	if x.short == 0 {
		*v = b == 1
	}
	return x.must(b <= 1)
}

func (x codec) anyString(v *string) codec {
	if x.short != 0 {
		x.data = append(binary.AppendUvarint(x.data, uint64(len(*v))), *v...)
		return x
	}
	var n int
	x = x.anyCount(&n, 1)
	*v, x.data = string(x.data[:n]), x.data[n:]
	return x
}
