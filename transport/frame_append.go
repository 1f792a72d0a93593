package transport

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// AppendFrame appends payload to dst. It writes one frame, or several if payload is larger than
// MaxFrameSize.
func AppendFrame(dst, payload []byte) []byte {
	for len(payload) > MaxFrameSize {
		dst = binary.BigEndian.AppendUint32(dst, MaxFrameSize|continuationBit)
		dst = append(dst, payload[:MaxFrameSize]...)
		payload = payload[MaxFrameSize:]
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(payload)))
	return append(dst, payload...)
}

// AppendMessage appends m to dst like AppendFrame. If m cannot be encoded, it returns the encoder's
// error and dst unchanged.
func AppendMessage(dst []byte, m proto.Message) ([]byte, error) {
	before := len(dst)
	withHeader := append(dst, 0, 0, 0, 0) //nolint:gocritic // dst is returned unchanged on error
	framed, ok := lockstepv1.AppendFastPath(withHeader, m)
	if !ok {
		var err error
		framed, err = (proto.MarshalOptions{}).MarshalAppend(withHeader, m)
		if err != nil {
			return dst, fmt.Errorf("transport: encode %s: %w", m.ProtoReflect().Descriptor().Name(), err)
		}
	}
	payload := framed[before+FrameHeaderSize:]
	if len(payload) > MaxFrameSize {
		return AppendFrame(slices.Clone(dst), payload), nil
	}
	binary.BigEndian.PutUint32(framed[before:], uint32(len(payload)))
	return framed, nil
}
