package serving

import (
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/transport"
)

// StreamMonitor observes one end of a stream.
type StreamMonitor struct {
	// newObserver returns the observer to use after the handshake, or nil if no rules apply.
	newObserver          func(kind lockstepv1.Hello_Kind) *streamObserver
	observer             *streamObserver
	sawHello, sawWelcome bool
}

// NewStreamMonitor returns an observer for host's side of a new stream, or nil if no rules apply.
func (m *Monitor) NewStreamMonitor(host, peer string, purpose transport.StreamPurpose, opener bool) *StreamMonitor {
	if purpose != transport.PurposeOps && purpose != transport.PurposeHeartbeat && purpose != transport.PurposeWatch {
		return nil
	}
	if n := m.nodes[host]; n != nil {
		return &StreamMonitor{newObserver: func(kind lockstepv1.Hello_Kind) *streamObserver {
			return n.newStreamObserver(kind, peer, purpose, opener)
		}}
	}
	if c := m.clients[host]; c != nil && m.nodes[peer] != nil {
		return &StreamMonitor{newObserver: func(lockstepv1.Hello_Kind) *streamObserver { return c.newStreamObserver(purpose) }}
	}
	return nil
}

// ObserveRequest observes a message from the side that opened the stream.
func (s *StreamMonitor) ObserveRequest(payload []byte) {
	if !s.sawHello {
		s.sawHello = true
		decodeAndObserve(func(h *lockstepv1.Hello) { s.observer = s.newObserver(h.GetKind()) })(payload)
	} else if s.observer != nil {
		s.observer.onRequest(payload)
	}
}

// ObserveResponse observes a message from the side that accepted the stream.
func (s *StreamMonitor) ObserveResponse(payload []byte) {
	if s.sawWelcome && s.observer != nil {
		s.observer.onResponse(payload)
	}
	s.sawWelcome = true
}

type streamObserver struct{ onRequest, onResponse func(payload []byte) }

// decodeAndObserve returns a function that unmarshals a payload and passes the message to observe. Malformed
// payloads are ignored.
func decodeAndObserve[M any, P interface {
	*M
	proto.Message
}](observe func(P)) func([]byte) {
	return func(payload []byte) {
		if message := P(new(M)); proto.Unmarshal(payload, message) == nil {
			observe(message)
		}
	}
}

// frameBody returns the body of a frame, or nil.
func frameBody(frame proto.Message) proto.Message {
	m := frame.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field != nil {
		return m.Get(field).Message().Interface()
	}
	return nil
}

type (
	headerGetter interface {
		GetHeader() *lockstepv1.RequestHeader
	}
	consistencyGetter interface {
		GetConsistency() *lockstepv1.Consistency
	}
	positionGetter interface{ GetPosition() *lockstepv1.Position }
	readInfoGetter interface{ GetReadInfo() *lockstepv1.ReadInfo }
	tokenGetter    interface{ GetToken() uint64 }
)

// requestHeader returns the header of a request, or nil.
func requestHeader(f *lockstepv1.ClientFrame) *lockstepv1.RequestHeader {
	if body, ok := frameBody(f).(headerGetter); ok {
		return body.GetHeader()
	}
	return nil
}

// responsePosition returns the position of a response, or the zero Position.
func responsePosition(f *lockstepv1.NodeFrame) engine.Position {
	switch body := frameBody(f).(type) {
	case positionGetter:
		return toEnginePosition(body.GetPosition())
	case readInfoGetter:
		return toEnginePosition(body.GetReadInfo().GetPosition())
	}
	return engine.Position{}
}

func toEnginePosition(p *lockstepv1.Position) engine.Position {
	return engine.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func maxPosition(a, b engine.Position) engine.Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// reportsNotExecuted reports whether a response guarantees that the request will never be executed.
func reportsNotExecuted(f *lockstepv1.NodeFrame) bool {
	return f.GetProblem() != nil && f.GetProblem().GetCode() != lockstepv1.Code_CODE_UNKNOWN_OUTCOME
}

// sessionIDBoundBy returns the session that a response binds to the stream, if any.
func sessionIDBoundBy(q *lockstepv1.ClientFrame, f *lockstepv1.NodeFrame) (uint64, bool) {
	if opened := f.GetSessionOpened(); opened != nil {
		return opened.GetSession(), true
	}
	bind := q.GetBindSession()
	return bind.GetSession(), f.GetSessionBound() != nil && !bind.GetWithoutEvents()
}
