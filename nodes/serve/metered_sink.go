package serve

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// maxMetered is the maximum number of in-flight requests measured per stream. Any others are not counted.
	maxMetered = 4096
	// smallMetered is the largest map size that an idle stream keeps allocated.
	smallMetered = 64
)

// NodeFrame field numbers.
const fieldID, fieldProblem, fieldRejection = 1, 2, 3

// meteredSink measures latency by matching local and relayed responses to their requests.
type meteredSink struct {
	sink
	server *Server

	mu sync.Mutex
	// arrived maps in-flight request IDs to arrival times. grown is set if the map has had more than
	// smallMetered entries, and should be freed once it is empty.
	arrived map[uint64]time.Time
	grown   bool
}

// begin notes the arrival of a request. m may be nil.
func (m *meteredSink) begin(f *lockstepv1.ClientFrame, now time.Time) {
	if m == nil || f.GetId() == 0 || f.GetAwaitLease() != nil { // AwaitLease is only a long poll
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.arrived == nil {
		m.arrived = map[uint64]time.Time{}
	}
	if len(m.arrived) < maxMetered {
		m.arrived[f.GetId()] = now
	}
	m.grown = m.grown || len(m.arrived) > smallMetered
}

func (m *meteredSink) responded(id uint64, outcome Outcome) {
	m.mu.Lock()
	defer m.mu.Unlock()
	arrived, found := m.arrived[id]
	if !found {
		return
	}
	delete(m.arrived, id)
	if m.grown && len(m.arrived) == 0 {
		m.arrived, m.grown = nil, false
	}
	m.server.meter.Request(ProtocolNative, outcome, m.server.clocks.Mono.Since(arrived))
}

// abandon counts the requests that will get no response. m may be nil.
func (m *meteredSink) abandon(outcome Outcome) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for range len(m.arrived) {
		m.server.meter.Request(ProtocolNative, outcome, Untimed)
	}
	m.arrived = nil
}

func (m *meteredSink) TryEnqueueMessage(frame proto.Message) error {
	if f, is := frame.(*lockstepv1.NodeFrame); is {
		m.responded(f.GetId(), outcomeOf(f))
	}
	return m.sink.TryEnqueueMessage(frame)
}

func (m *meteredSink) TryEnqueue(payload []byte) error {
	m.responded(peekResponse(payload))
	return m.sink.TryEnqueue(payload)
}

func (m *meteredSink) end(why error) {
	m.abandon(OutcomeFailed)
	m.sink.end(why)
}

// peekResponse returns the ID and the outcome of an encoded NodeFrame. It decodes only problems and rejections.
func peekResponse(payload []byte) (id uint64, outcome Outcome) {
	for rest := payload; len(rest) > 0; {
		field, kind, length := protowire.ConsumeField(rest)
		switch {
		case length < 0:
			return id, OutcomeFailed
		case field == fieldID && kind == protowire.VarintType:
			_, _, tag := protowire.ConsumeTag(rest)
			id, _ = protowire.ConsumeVarint(rest[tag:])
		case field == fieldProblem, field == fieldRejection:
			f := new(lockstepv1.NodeFrame)
			if proto.Unmarshal(payload, f) != nil {
				return id, OutcomeFailed
			}
			return f.GetId(), outcomeOf(f)
		}
		rest = rest[length:]
	}
	return id, OutcomeOK
}

func outcomeOf(f *lockstepv1.NodeFrame) Outcome {
	switch {
	case f.GetProblem() != nil:
		return cmp.Or(problemOutcomes[f.GetProblem().GetCode()], OutcomeFailed)
	case f.GetRejection() != nil:
		return cmp.Or(rejectionOutcomes[f.GetRejection().GetReason()], OutcomeRejected)
	default:
		return OutcomeOK
	}
}

var problemOutcomes = map[lockstepv1.Code]Outcome{
	lockstepv1.Code_CODE_INVALID:             OutcomeInvalid,
	lockstepv1.Code_CODE_NOT_PERMITTED:       OutcomeDenied,
	lockstepv1.Code_CODE_NOT_BOUND:           OutcomeDenied,
	lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:  OutcomeLimited,
	lockstepv1.Code_CODE_MEMBERSHIP_CHANGED:  OutcomeRejected,
	lockstepv1.Code_CODE_MEMBERSHIP_REJECTED: OutcomeRejected,
}

var rejectionOutcomes = map[lockstepv1.Reason]Outcome{
	lockstepv1.Reason_REASON_INVALID:            OutcomeInvalid,
	lockstepv1.Reason_REASON_FORBIDDEN:          OutcomeDenied,
	lockstepv1.Reason_REASON_WRONG_CREDENTIAL:   OutcomeDenied,
	lockstepv1.Reason_REASON_QUOTA:              OutcomeLimited,
	lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED: OutcomeLimited,
}
