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

// keyActions maps each operation to the action it applies to its keys.
var keyActions = map[history.Operation]history.KeyAction{
	history.OpTakeKeys: history.KeyPut, history.OpHoldKeys: history.KeySetExpiry, history.OpDeleteKeys: history.KeyDelete,
	history.OpReadToken: 0,
}

// keyWitness tracks Redis key operations.
type keyWitness struct {
	// all indexes the operations by operation number. open lists the operations that have not returned yet.
	all  map[uint64]*keyOperation
	open []*keyOperation
	// values maps tokens to key values.
	values map[uint64]string
}

type keyOperation struct {
	*operation
	parts []history.Call
	// states lists every state that the keys had during the operation.
	states []history.KeyState
	// change is the command that applied the operation, or nil.
	change *execution
	// undone is the event at which the gateway deleted the new key because its client disconnected, or 0.
	undone uint64
}

func (op *keyOperation) saw(states ...history.KeyState) {
	for _, s := range states {
		if !slices.Contains(op.states, s) {
			op.states = append(op.states, s)
		}
	}
}

// keysCalled starts tracking a key operation and ignores other operations.
func (w *witness) keysCalled(called *operation) {
	if _, is := keyActions[called.call.Operation]; is {
		op := &keyOperation{operation: called, parts: called.call.Parts()}
		w.keys.all[op.call.Op] = op
		// Discard any operation left pending when the worker's previous process exited.
		w.keys.open = append(slices.DeleteFunc(w.keys.open, func(o *keyOperation) bool { return o.call.Worker == op.call.Worker }), op)
		w.recordKeyStates()
	}
}

// recordKeyStates records the current key states for each pending operation.
func (w *witness) recordKeyStates() {
	w.recordMoments()
	for _, op := range w.keys.open {
		for _, part := range op.parts {
			op.saw(w.model.Key(part.Path))
		}
	}
}

// operationIn parses the operation number at the end of a label. It returns 0 if there is none.
func operationIn(label string) uint64 {
	number, _ := strconv.ParseUint(label[strings.LastIndexByte(label, ' ')+1:], 10, 64)
	return number
}

// keysExecuted checks that an operation is applied as requested, at most once, and never after a
// definite failure.
func (w *witness) keysExecuted(x *execution) {
	w.checked()
	number := operationIn(x.command.Label)
	op, states := w.keys.all[number], x.result.Keys.Items()
	for _, s := range states {
		w.keys.values[s.Token] = s.Data
	}
	if p := w.programs.all[number]; p != nil {
		w.programExecuted(p, x)
		return
	}
	if op == nil {
		w.broke([]uint64{x.seq}, "entry %d contains %s, which no client has sent", x.index, x.command)
		return
	}
	op.saw(states...) // include intermediate states within the entry
	switch {
	case !x.result.Changed:
	case op.change == nil:
		op.change = x
		if !w.askedFor(op, &x.command) {
			w.broke([]uint64{op.seq, x.seq}, "%s, but entry %d applies a different change: %s", op.call, x.index, x.command)
		}
		w.checkKeyReply(op)
	case op.change.command.SecretHash == x.command.SecretHash: // a retry, which the model deduplicates
	case op.change.undoneBy(&x.command):
		op.undone = x.seq
		w.checkKeyReply(op)
	default:
		w.broke([]uint64{op.seq, op.change.seq, x.seq}, "%s, which takes effect in entry %d and again in entry %d",
			op.call, op.change.index, x.index)
	}
}

// undoneBy reports whether c deletes exactly the keys that x created.
func (x *execution) undoneBy(c *history.Command) bool {
	return slices.EqualFunc(c.Keys.Items(), x.result.Keys.Items(), func(k history.KeyChange, s history.KeyState) bool {
		return k.Action == history.KeyDelete && s.Created && k.ExpectedToken == s.Token
	})
}

// askedFor reports whether c matches the change requested by op.
func (w *witness) askedFor(op *keyOperation, c *history.Command) bool {
	same := func(k history.KeyChange, part history.Call) bool {
		meant := w.keys.values[k.ExpectedToken] == part.Data
		if k.Action == history.KeyPut {
			meant = k.ExpectedToken == 0 && k.Data == part.Data
		}
		return meant && k.Path == part.Path && k.Action == keyActions[part.Operation] && k.Hold == part.Hold && !k.Forced
	}
	return slices.EqualFunc(c.Keys.Items(), op.parts, same) && c.Principal == cmp.Or(w.aclHistory.principals[op.call.Client], c.Principal)
}

// checkKeyReply checks that an operation's reply is consistent with its effects in the log. It is
// called for both events because they can be recorded in either order.
func (w *witness) checkKeyReply(op *keyOperation) {
	if op.succeeded() && op.undone != 0 {
		w.broke([]uint64{op.seq, op.undone}, "%s and gets OK, but the gateway then deletes the key", op.call)
	}
	if op.result.Outcome == history.OutcomeRejected && op.change != nil {
		w.broke([]uint64{op.seq, op.change.seq}, "%s got %q for its %s, which entry %d executes",
			op.call.Worker, cmp.Or(op.result.Error, op.result.Detail), op.call.Title(), op.change.index)
	}
}

// keysReturned checks that a reply matches the key state at some point during the operation.
func (w *witness) keysReturned(op *keyOperation) {
	w.keys.open = slices.DeleteFunc(w.keys.open, func(o *keyOperation) bool { return o == op })
	if op.result.Outcome == history.OutcomeUnknown || w.diverged {
		return
	}
	w.responses++
	w.checked()
	w.checkKeyReply(op)
	if w.crowded && strings.HasPrefix(op.result.Detail, "ERR max number of clients") {
		return
	}
	if err := op.contradiction(); err != nil {
		w.broke([]uint64{op.seq, op.ended}, "%s; %s, although %v", op.call, op.result, err)
	}
}

// contradiction returns an error if the reply conflicts with the log.
func (op *keyOperation) contradiction() error {
	told, value := op.result, op.call.Data
	unless := func(why string, ever func(history.KeyState) bool) error {
		if slices.ContainsFunc(op.states, ever) {
			return nil
		}
		return errors.New(why)
	}
	switch {
	case told.Error == "ErrHeld":
		return unless("its keys were free throughout the call", func(s history.KeyState) bool { return s.Token != 0 || s.Blocked })
	case told.Error == "ErrNotHeld":
		return unless("its keys had that value throughout the call", func(s history.KeyState) bool { return s.Data != value })
	case !op.succeeded() && told.Detail != "" && !circumstantial.MatchString(told.Detail):
		return errors.New("the command is valid")
	case !op.succeeded():
		return nil
	case op.call.Operation == history.OpReadToken:
		return unless("the key never had that token and value during the call",
			func(s history.KeyState) bool { return s.Token == told.Token && s.Data == value })
	case op.change == nil:
		return errors.New("the log does not have that change")
	}
	for i, s := range op.change.result.Keys.Items() {
		if told.Token != 0 && told.Part(i).Token != s.Token {
			return errors.New("the log has granted token " + strconv.FormatUint(s.Token, 10))
		}
	}
	return nil
}
