package wire

import (
	"math"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Small converts a number to uint8. Numbers out of range must not turn into valid ones.
func Small[N ~int32](n N) uint8 {
	if n < 0 || n > math.MaxUint8 {
		return math.MaxUint8
	}
	return uint8(n)
}

// FromMode converts a lock mode. Numbers out of range must not turn into existing modes.
func FromMode(m lockstepv1.Mode) engine.Mode {
	if m < 0 || m > math.MaxUint8 {
		return 0
	}
	return engine.Mode(m)
}

// FromHeader translates the header of a request.
func FromHeader(h *lockstepv1.RequestHeader) engine.Request {
	return engine.Request{
		Session: engine.SessionID(h.GetSession()), Incarnation: h.GetIncarnation(), Sequence: h.GetSequence(),
		AckedThrough: h.GetAcknowledgedThrough(), SeenThrough: FromPosition(h.GetSeenThrough()),
	}
}
