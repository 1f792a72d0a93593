package oracle

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"lockstep/linearizability/history"
)

// The gateway generates log commands on behalf of Redis clients. To correlate the two, the client sets
// its connection name to the operation number, which becomes the last word of the command label.

var keyActionsByOp = map[history.Operation]history.KeyAction{
	history.OpAcquireKeys: history.KeyPut, history.OpSetKeyTTL: history.KeySetExpiry, history.OpDeleteKeys: history.KeyDelete,
	history.OpReadKeyToken: 0,
}

type keyOpTracker struct {
	// byID indexes the operations by operation number. pending lists those that have not returned yet.
	byID          map[uint64]*keyOperation
	pending       []*keyOperation
	valuesByToken map[uint64]string
}

type keyOperation struct {
	*clientOperation
	callsPerKey []history.Call
	// observedStates lists every state that the keys had during the operation.
	observedStates []history.KeyState
	// applyingExecution is the command that applied the operation, or nil.
	applyingExecution *loggedExecution
	// gatewayUndoSeq is the event at which the gateway deleted the new key because its client disconnected, or 0.
	gatewayUndoSeq uint64
}

func (op *keyOperation) addObservedStates(states ...history.KeyState) {
	for _, s := range states {
		if !slices.Contains(op.observedStates, s) {
			op.observedStates = append(op.observedStates, s)
		}
	}
}

// recordKeyCall starts tracking a key operation and ignores other operations.
func (mc *refModelChecker) recordKeyCall(called *clientOperation) {
	if _, isKeyOp := keyActionsByOp[called.call.Operation]; isKeyOp {
		op := &keyOperation{clientOperation: called, callsPerKey: called.call.SplitByLock()}
		mc.keyOps.byID[op.call.Op] = op
		// Discard any operation left pending when the worker's previous process exited.
		mc.keyOps.pending = append(slices.DeleteFunc(mc.keyOps.pending,
			func(other *keyOperation) bool { return other.call.Worker == op.call.Worker }), op)
		mc.recordKeyStates()
	}
}

func (mc *refModelChecker) recordKeyStates() {
	mc.recordKeySnapshots()
	for _, op := range mc.keyOps.pending {
		for _, call := range op.callsPerKey {
			op.addObservedStates(mc.model.KeyState(call.Path))
		}
	}
}

// parseOpNumber parses the operation number at the end of a label. It returns 0 if there is none.
func parseOpNumber(label string) uint64 {
	number, _ := strconv.ParseUint(label[strings.LastIndexByte(label, ' ')+1:], 10, 64)
	return number
}

// checkKeyExecution checks that an operation is applied as requested, at most once, and never after a
// definite failure.
func (mc *refModelChecker) checkKeyExecution(execution *loggedExecution) {
	mc.countCheck()
	opNumber := parseOpNumber(execution.command.Label)
	op, states := mc.keyOps.byID[opNumber], execution.result.Keys.Items()
	for _, s := range states {
		mc.keyOps.valuesByToken[s.Token] = s.Data
	}
	if program := mc.redisPrograms.byID[opNumber]; program != nil {
		mc.recordProgramExecution(program, execution)
		return
	}
	if op == nil {
		mc.reportViolation([]uint64{execution.seq}, "entry %d contains %s, which no client has sent", execution.index, execution.command)
		return
	}
	op.addObservedStates(states...) // include intermediate states within the entry
	switch {
	case !execution.result.Changed:
	case op.applyingExecution == nil:
		op.applyingExecution = execution
		if !mc.matchesKeyOperation(op, &execution.command) {
			mc.reportViolation([]uint64{op.callSeq, execution.seq},
				"%s, but entry %d applies a different change: %s", op.call, execution.index, execution.command)
		}
		mc.checkKeyReply(op)
	case op.applyingExecution.command.SecretHash == execution.command.SecretHash: // a retry, which the model deduplicates
	case op.applyingExecution.isUndoneBy(&execution.command):
		op.gatewayUndoSeq = execution.seq
		mc.checkKeyReply(op)
	default:
		mc.reportViolation([]uint64{op.callSeq, op.applyingExecution.seq, execution.seq},
			"%s, which takes effect in entry %d and again in entry %d",
			op.call, op.applyingExecution.index, execution.index)
	}
}

// isUndoneBy reports whether c deletes exactly the keys that this execution created.
func (e *loggedExecution) isUndoneBy(c *history.Command) bool {
	return slices.EqualFunc(c.Keys.Items(), e.result.Keys.Items(), func(change history.KeyChange, state history.KeyState) bool {
		return change.Action == history.KeyDelete && state.Created && change.ExpectedToken == state.Token
	})
}

func (mc *refModelChecker) matchesKeyOperation(op *keyOperation, c *history.Command) bool {
	matches := func(change history.KeyChange, call history.Call) bool {
		hasSameValue := mc.keyOps.valuesByToken[change.ExpectedToken] == call.Data
		if change.Action == history.KeyPut {
			hasSameValue = change.ExpectedToken == 0 && change.Data == call.Data
		}
		return hasSameValue && change.Path == call.Path && change.Action == keyActionsByOp[call.Operation] &&
			change.Hold == call.Hold && !change.Forced
	}
	return slices.EqualFunc(c.Keys.Items(), op.callsPerKey, matches) && c.Principal == cmp.Or(mc.acls.principals[op.call.Client], c.Principal)
}

// checkKeyReply checks that an operation's reply is consistent with its effects in the log. It is
// called for both events because they can be recorded in either order.
func (mc *refModelChecker) checkKeyReply(op *keyOperation) {
	if op.succeeded() && op.gatewayUndoSeq != 0 {
		mc.reportViolation([]uint64{op.callSeq, op.gatewayUndoSeq}, "%s and gets OK, but the gateway then deletes the key", op.call)
	}
	if op.result.Outcome == history.OutcomeRejected && op.applyingExecution != nil {
		mc.reportViolation([]uint64{op.callSeq, op.applyingExecution.seq}, "%s got %q for its %s, which entry %d executes",
			op.call.Worker, cmp.Or(op.result.Error, op.result.Detail), op.call.OperationAndPath(), op.applyingExecution.index)
	}
}

// checkKeyReturn checks that a reply matches the key state at some point during the operation.
func (mc *refModelChecker) checkKeyReturn(op *keyOperation) {
	mc.keyOps.pending = slices.DeleteFunc(mc.keyOps.pending, func(other *keyOperation) bool { return other == op })
	if op.result.Outcome == history.OutcomeUnknown || mc.hasDiverged {
		return
	}
	mc.checkedResponseCount++
	mc.countCheck()
	mc.checkKeyReply(op)
	if mc.mayHitConnLimit && strings.HasPrefix(op.result.Detail, "ERR max number of clients") {
		return
	}
	if err := op.findContradiction(); err != nil {
		mc.reportViolation([]uint64{op.callSeq, op.returnSeq}, "%s; %s, although %v", op.call, op.result, err)
	}
}

// findContradiction returns an error if the reply conflicts with the log.
func (op *keyOperation) findContradiction() error {
	got, value := op.result, op.call.Data
	unlessAnyState := func(message string, matches func(history.KeyState) bool) error {
		if slices.ContainsFunc(op.observedStates, matches) {
			return nil
		}
		return errors.New(message)
	}
	switch {
	case got.Error == "ErrHeld":
		return unlessAnyState("its keys were free throughout the call", func(s history.KeyState) bool { return s.Token != 0 || s.Blocked })
	case got.Error == "ErrNotHeld":
		return unlessAnyState("its keys had that value throughout the call", func(s history.KeyState) bool { return s.Data != value })
	case !op.succeeded() && got.Detail != "" && !nonKeyErrorPattern.MatchString(got.Detail):
		return errors.New("the command is valid")
	case !op.succeeded():
		return nil
	case op.call.Operation == history.OpReadKeyToken:
		return unlessAnyState("the key never had that token and value during the call",
			func(s history.KeyState) bool { return s.Token == got.Token && s.Data == value })
	case op.applyingExecution == nil:
		return errors.New("the log does not have that change")
	}
	for i, s := range op.applyingExecution.result.Keys.Items() {
		if got.Token != 0 && got.ForLock(i).Token != s.Token {
			return errors.New("the log has granted token " + strconv.FormatUint(s.Token, 10))
		}
	}
	return nil
}
