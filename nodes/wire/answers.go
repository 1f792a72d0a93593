package wire

import (
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Answer translates the engine's result into a frame without an ID. It panics if the result
// cannot answer a client's request, because that is a bug.
func Answer(result engine.Result) *lockstepv1.NodeFrame {
	frame := new(lockstepv1.NodeFrame)
	switch r := result.(type) {
	case *engine.Opened:
		frame.Body = &lockstepv1.NodeFrame_SessionOpened{SessionOpened: &lockstepv1.SessionOpened{
			Session: uint64(r.Session), Incarnation: r.Incarnation,
			TtlNs: int64(r.TTL), GraceNs: int64(r.Grace), TtlVersion: r.TTLVersion, Position: Position(r.Position),
		}}
	case *engine.TakenOver:
		frame.Body = &lockstepv1.NodeFrame_SessionTakenOver{SessionTakenOver: &lockstepv1.SessionTakenOver{
			Incarnation: r.Incarnation, TtlNs: int64(r.TTL), GraceNs: int64(r.Grace), TtlVersion: r.TTLVersion,
			Position: Position(r.Position), LastSequence: r.LastSequence, TakeoverWaitNs: int64(r.TakeoverWait),
		}}
	case *engine.Done:
		frame.Body = &lockstepv1.NodeFrame_Done{Done: &lockstepv1.Done{Position: Position(r.Position)}}
	case *engine.Granted:
		frame.Body = &lockstepv1.NodeFrame_Granted{Granted: &lockstepv1.Granted{
			Grant: Grant(&r.Grant), And: grants(r.And), HoldRemainingNs: int64(r.HoldRemaining), Position: Position(r.Position),
		}}
	case *engine.Queued:
		frame.Body = &lockstepv1.NodeFrame_Queued{Queued: &lockstepv1.Queued{
			Waiter: uint64(r.Waiter), Position: Position(r.Position), Ahead: r.Ahead,
		}}
	case *engine.Released:
		frame.Body = &lockstepv1.NodeFrame_Released{Released: &lockstepv1.Released{
			Remaining: r.Remaining, Position: Position(r.Position),
		}}
	case *engine.ValueSet:
		frame.Body = &lockstepv1.NodeFrame_ValueSet{ValueSet: &lockstepv1.ValueSet{
			Version: uint64(r.Version), Position: Position(r.Position),
		}}
	case *engine.Revoked:
		frame.Body = &lockstepv1.NodeFrame_Revoked{Revoked: &lockstepv1.Revoked{Number: r.Number, Position: Position(r.Position)}}
	case *engine.Cancelled:
		frame.Body = &lockstepv1.NodeFrame_Cancelled{Cancelled: cancelled(r)}
	case *engine.Refused:
		frame.Body = &lockstepv1.NodeFrame_Refusal{Refusal: Refusal(r)}
	default:
		panic(fmt.Sprintf("wire: a %T answers no client", result))
	}
	return frame
}

func cancelled(r *engine.Cancelled) *lockstepv1.Cancelled {
	answer := &lockstepv1.Cancelled{
		Outcome: lockstepv1.Cancelled_Outcome(r.Outcome), Position: Position(r.Position),
	}
	if r.Outcome == engine.WasGranted {
		answer.Grant, answer.And, answer.HoldRemainingNs = Grant(&r.Grant), grants(r.And), int64(r.HoldRemaining)
	}
	return answer
}

// Refusal translates a refusal.
func Refusal(r *engine.Refused) *lockstepv1.Refusal {
	refusal := &lockstepv1.Refusal{
		Reason: lockstepv1.Reason(r.Reason), Detail: r.Detail, Limit: r.Limit,
		RetryAfterNs: int64(r.RetryAfter), Position: Position(r.Position), Age: r.Age,
	}
	if len(r.Links) > 0 {
		refusal.Detail = r.Detail + ": " + Circle(r.Links)
	}
	if r.Holder != nil {
		refusal.Holder = Grant(r.Holder)
	}
	return refusal
}
