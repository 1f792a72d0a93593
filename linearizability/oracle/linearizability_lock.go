package oracle

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// mutexState models a non-hierarchical, exclusive, reentrant lock with fencing tokens.
//
// It does not model queues, other modes, hierarchy or time, so it cannot detect incorrect rejections or
// early expiry. ReferenceModel and Deadlines check those against the log.
type mutexState struct {
	// token is the latest grant's token. holdCount is the reentrancy count, or 0 if the lock is free.
	token     uint64
	holdCount int
}

// mutexOp is a successful acquire, validate or release, or the implicit end of a grant.
type mutexOp struct {
	actor string
	kind  mutexOpKind
	token uint64
	// previousToken is the token of the previous grant, or 0 for the first grant. Because tokens must
	// increase, the search only needs to try grants in this order.
	previousToken uint64
}

type mutexOpKind string

const (
	mutexOpAcquire  mutexOpKind = "acquires"
	mutexOpValidate mutexOpKind = "validates"
	mutexOpRelease  mutexOpKind = "releases"
	// mutexOpImplicitRelease is an expiry, a revocation or a release with an unknown outcome.
	mutexOpImplicitRelease mutexOpKind = "ends"
)

func (m mutexState) step(op mutexOp) (mutexState, bool) {
	isHeld := m.holdCount > 0 && m.token == op.token
	switch op.kind {
	case mutexOpAcquire:
		if isHeld {
			return mutexState{m.token, m.holdCount + 1}, true
		}
		return mutexState{op.token, 1}, m.holdCount == 0 && m.token == op.previousToken
	case mutexOpValidate:
		return m, isHeld
	case mutexOpRelease:
		return mutexState{m.token, m.holdCount - 1}, isHeld
	case mutexOpImplicitRelease:
		return mutexState{m.token, 0}, isHeld
	}
	return m, false
}

func (m mutexState) String() string {
	if m.holdCount == 0 {
		return fmt.Sprintf("free after token %d", m.token)
	}
	return fmt.Sprintf("held with token %d, count %d", m.token, m.holdCount)
}

func (op mutexOp) String() string { return fmt.Sprintf("%s %s token %d", op.actor, op.kind, op.token) }

// maxGrantsPerSearch limits the number of grants per search, because Porcupine's memory use is quadratic in the
// number of operations.
const maxGrantsPerSearch = 500

// buildLockObjects converts a path's operations to model operations. A long history is split into several objects.
//
// Omitting an entire grant is safe. The lock just appears free for longer, and no modeled operation
// requires it to be held by another owner.
func buildLockObjects(path string, ops []clientOperation) (locks []porcupineObject) {
	grants := exclusiveOpsByToken(ops)
	tokens := slices.Sorted(maps.Keys(grants))
	for first := 0; first < len(tokens); first += maxGrantsPerSearch - 1 { // consecutive searches overlap by one grant
		lock := porcupineObject{name: path, model: newPorcupineModel(mutexState.step)}
		batch, previousToken := tokens[first:min(first+maxGrantsPerSearch, len(tokens))], uint64(0)
		for i, token := range batch {
			holdCount, lastCallSeq := 0, uint64(0)
			for _, op := range grants[token] {
				kind := mutexOpValidate
				if op.call.Operation == history.OpRelease {
					kind, holdCount = mutexOpRelease, holdCount-1
				} else if op.isAcquire() {
					kind, holdCount = mutexOpAcquire, holdCount+1
				}
				lock.addOperation(op.call.Worker, op.callSeq, op.returnSeq, mutexOp{op.call.Worker, kind, token, previousToken})
				lastCallSeq = op.callSeq
			}
			if holdCount > 0 && i+1 < len(batch) {
				// The grant ended at some moment after its last use and before the next grant.
				const actor = "the service"
				lock.addOperation(actor, lastCallSeq, max(lastCallSeq, grants[batch[i+1]][0].returnSeq),
					mutexOp{actor: actor, kind: mutexOpImplicitRelease, token: token})
			}
			previousToken = token
		}
		locks = append(locks, lock)
	}
	return locks
}

// exclusiveOpsByToken groups successful operations on exclusive grants by token, in call order. It skips owners
// whose reentrancy count is ambiguous because of a conversion or a failed acquire that may have taken effect.
func exclusiveOpsByToken(ops []clientOperation) map[uint64][]clientOperation {
	type owner struct{ session, id uint64 }
	ambiguous := map[owner]bool{}
	for _, op := range ops {
		if op.call.Operation == history.OpConvert || op.isAcquire() && !op.succeeded() && op.result.Error != "ErrHeld" {
			ambiguous[owner{op.call.Session, op.call.Owner}] = true
		}
	}
	grants := map[uint64][]clientOperation{}
	for _, op := range ops {
		switch c := op.call; {
		case !op.succeeded() || ambiguous[owner{c.Session, c.Owner}]:
		case op.isAcquire() && c.Mode == history.Exclusive:
			grants[op.result.Token] = append(grants[op.result.Token], op)
		case (c.Operation == history.OpValidate || c.Operation == history.OpRelease) && grants[c.Token] != nil:
			grants[c.Token] = append(grants[c.Token], op)
		}
	}
	return grants
}
