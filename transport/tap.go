package transport

import "encoding/binary"

// Tapper is a Stream whose bytes can be handled without waking its reader. A transport need not offer this.
type Tapper interface {
	// Tap lets take have the bytes that arrive while a Read waits with nothing to return. That Read gets what is beyond the first n
	// bytes, and never returns during take. take may use the connection, but must not block: no other stream receives meanwhile.
	Tap(take func(p []byte) (n int))
}

// Tap lets take have frames in the place of Read, on a goroutine of the transport, if the reader's source is a Tapper. take is
// called only during Read, and only for the frame that Read would return next. If it returns false, Read does so. It must not
// block, nor keep the payload.
func (f *FrameReader) Tap(take func(payload []byte) bool) {
	src, can := f.src.(Tapper)
	if !can {
		return
	}
	src.Tap(func(p []byte) (n int) {
		for f.start == f.end && f.message == nil && len(p)-n >= FrameHeader {
			length, rest := binary.BigEndian.Uint32(p[n:]), p[n+FrameHeader:]
			if length > uint32(min(len(rest), f.max)) || !take(rest[:length]) {
				break
			}
			n += FrameHeader + int(length)
		}
		return n
	})
}
