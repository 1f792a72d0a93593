package serving

import (
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/transport"
)

// Stream observes one end of a stream.
type Stream struct {
	// choose returns the decoder to use after the handshake, or nil if no rules apply.
	choose            func(kind lockstepv1.Hello_Kind) *decoder
	decoder           *decoder
	greeted, welcomed bool
}

// Stream returns an observer for host's side of a new stream, or nil if no rules apply.
func (m *Monitor) Stream(host, peer string, purpose transport.Purpose, opener bool) *Stream {
	if purpose != transport.PurposeOps && purpose != transport.PurposeHeartbeat && purpose != transport.PurposeWatch {
		return nil
	}
	if n := m.nodes[host]; n != nil {
		return &Stream{choose: func(kind lockstepv1.Hello_Kind) *decoder { return n.decoderOf(kind, peer, purpose, opener) }}
	}
	if c := m.clients[host]; c != nil && m.nodes[peer] != nil {
		return &Stream{choose: func(lockstepv1.Hello_Kind) *decoder { return c.decoderOf(purpose) }}
	}
	return nil
}

// Request observes a message from the side that opened the stream.
func (s *Stream) Request(payload []byte) {
	if !s.greeted {
		s.greeted = true
		decoding(func(h *lockstepv1.Hello) { s.decoder = s.choose(h.GetKind()) })(payload)
	} else if s.decoder != nil {
		s.decoder.request(payload)
	}
}

// Reply observes a message from the side that accepted the stream.
func (s *Stream) Reply(payload []byte) {
	if s.welcomed && s.decoder != nil {
		s.decoder.reply(payload)
	}
	s.welcomed = true
}

// decoder passes the messages of a stream to their monitors.
type decoder struct{ request, reply func(payload []byte) }

// decoding returns a function that unmarshals a payload and passes the message to observe. Malformed
// payloads are ignored.
func decoding[M any, P interface {
	*M
	proto.Message
}](observe func(P)) func([]byte) {
	return func(payload []byte) {
		if message := P(new(M)); proto.Unmarshal(payload, message) == nil {
			observe(message)
		}
	}
}

// bodyOf returns the body of a frame, or nil.
func bodyOf(frame proto.Message) proto.Message {
	m := frame.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field != nil {
		return m.Get(field).Message().Interface()
	}
	return nil
}

type (
	hasHeader interface {
		GetHeader() *lockstepv1.RequestHeader
	}
	hasConsistency interface {
		GetConsistency() *lockstepv1.Consistency
	}
	hasPosition interface{ GetPosition() *lockstepv1.Position }
	hasInfo     interface{ GetReadInfo() *lockstepv1.ReadInfo }
	hasToken    interface{ GetToken() uint64 }
)

// headerOf returns the header of a request, or nil.
func headerOf(f *lockstepv1.ClientFrame) *lockstepv1.RequestHeader {
	if body, has := bodyOf(f).(hasHeader); has {
		return body.GetHeader()
	}
	return nil
}

// positionOf returns the position of a response, or the zero Position.
func positionOf(f *lockstepv1.NodeFrame) engine.Position {
	switch body := bodyOf(f).(type) {
	case hasPosition:
		return position(body.GetPosition())
	case hasInfo:
		return position(body.GetReadInfo().GetPosition())
	}
	return engine.Position{}
}

func position(p *lockstepv1.Position) engine.Position {
	return engine.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func later(a, b engine.Position) engine.Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// denies reports whether a response guarantees that the request will never be executed.
func denies(f *lockstepv1.NodeFrame) bool {
	return f.GetProblem() != nil && f.GetProblem().GetCode() != lockstepv1.Code_CODE_UNKNOWN_OUTCOME
}

// boundBy returns the session that a response binds to the stream, if any.
func boundBy(q *lockstepv1.ClientFrame, f *lockstepv1.NodeFrame) (uint64, bool) {
	if opened := f.GetSessionOpened(); opened != nil {
		return opened.GetSession(), true
	}
	bind := q.GetBindSession()
	return bind.GetSession(), f.GetSessionBound() != nil && !bind.GetWithoutEvents()
}
