package oracle

import (
	"cmp"
	"fmt"
	"html"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"

	"lockstep/linearizability/history"
)

// Linearizability checks a history using only client calls and results. It uses Porcupine to search for
// an order of operations that respects real time and satisfies a sequential lock or register model.
//
// Linearizability is a local property (Herlihy and Wing, 1990), so each lock and value is checked
// separately.
type Linearizability struct {
	// MaxSteps is the maximum number of model steps per search. If it is 0, DefaultMaxSteps is
	// used. A search that hits the limit does not pass.
	MaxSteps int
}

// DefaultMaxSteps is the default search limit. Without backtracking, a search takes one step per operation.
const DefaultMaxSteps = 1_000_000

// Oracle returns the check as an Oracle.
func (l Linearizability) Oracle() Oracle {
	return Oracle{history.OracleLinearizability, "Each lock's exclusive grants and value operations are linearizable: " +
		"every operation appears to take effect atomically between its call and its return.", l.Check}
}

// Check searches for a valid linearization of each object's operations.
func (l Linearizability) Check(log *history.Log) Assessment {
	var result Assessment
	for _, o := range collectLocksAndRegisters(log) {
		result.Checks += uint64(len(o.ops))
		switch l.searchLinearization(o) {
		case porcupine.Ok:
		case porcupine.Unknown:
			result.reportUndecided(l.stepLimit(), "%d operations on %s", len(o.ops), o.name)
		case porcupine.Illegal:
			op, state := o.firstUnlinearizableOp()
			result.reportViolation(slices.Compact([]uint64{uint64(op.Call), uint64(op.Return)}),
				"%s: %v: no linearization point between events %d and %d; the longest partial linearization ends with: %v",
				o.name, op.Input, op.Call, op.Return, state)
		}
	}
	return result
}

// Visualizations yields the name and HTML visualization of each non-linearizable object.
func (l Linearizability) Visualizations(log *history.Log) iter.Seq2[string, string] {
	return func(yield func(name, page string) bool) {
		for _, o := range collectLocksAndRegisters(log) {
			if l.searchLinearization(o) != porcupine.Illegal {
				continue
			}
			var page strings.Builder
			_ = porcupine.Visualize(o.model, o.partialLinearizations(), &page) // a Builder never fails
			if !yield(o.name, page.String()) {
				return
			}
		}
	}
}

func (l Linearizability) stepLimit() int { return cmp.Or(l.MaxSteps, DefaultMaxSteps) }

// searchLinearization looks for a linearization of o. It is limited by steps rather than time so
// that the result is deterministic.
func (l Linearizability) searchLinearization(o porcupineObject) porcupine.CheckResult {
	stepsLeft, limitedModel := l.stepLimit(), o.model
	limitedModel.Step = func(state, input, output any) (bool, any) {
		ok, next := o.model.Step(state, input, output)
		if ok {
			stepsLeft--
		}
		return ok && stepsLeft >= 0, next
	}
	switch {
	case porcupine.CheckOperations(limitedModel, o.ops):
		return porcupine.Ok
	case stepsLeft < 0:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

// porcupineObject is a lock or register and its operations. Event numbers serve as timestamps.
type porcupineObject struct {
	name  string
	model porcupine.Model
	ops   []porcupine.Operation
	// actors lists the actors in visualization order.
	actors []string
}

// newPorcupineModel builds a Porcupine model that starts at the zero State. An Op contains both arguments and
// result. step returns the next state and whether the result is valid.
func newPorcupineModel[State comparable, Op any](step func(State, Op) (State, bool)) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return *new(State) },
		Step: func(state, op, _ any) (bool, any) {
			next, ok := step(state.(State), op.(Op))
			return ok, next
		},
		DescribeOperation: func(op, _ any) string { return fmt.Sprint(op) },
		DescribeState:     func(state any) string { return html.EscapeString(fmt.Sprint(state)) },
	}
}

// addOperation adds an operation that took effect at some moment between two events.
func (o *porcupineObject) addOperation(actor string, callSeq, returnSeq uint64, op fmt.Stringer) {
	if !slices.Contains(o.actors, actor) {
		o.actors = append(o.actors, actor)
	}
	o.ops = append(o.ops, porcupine.Operation{
		ClientId: slices.Index(o.actors, actor), Call: int64(callSeq), Return: int64(returnSeq), Input: op,
	})
}

// partialLinearizations reruns a failed search to collect the partial linearizations.
func (o *porcupineObject) partialLinearizations() porcupine.LinearizationInfo {
	_, info := porcupine.CheckOperationsVerbose(o.model, o.ops, 0 /* no bound in time */)
	return info
}

// firstUnlinearizableOp returns the first operation that cannot be linearized and the state at that point.
func (o *porcupineObject) firstUnlinearizableOp() (op porcupine.Operation, state any) {
	var longest []int
	info := o.partialLinearizations()
	for _, order := range info.PartialLinearizations()[0] {
		// Break ties deterministically, because Porcupine returns these in map order.
		if cmp.Or(cmp.Compare(len(order), len(longest)), slices.Compare(longest, order)) > 0 {
			longest = order
		}
	}
	state = o.model.Init()
	for _, i := range longest {
		_, state = o.model.Step(state, o.ops[i].Input, nil)
	}
	for i, other := range o.ops {
		if (op.Input == nil || other.Return < op.Return) && !slices.Contains(longest, i) {
			op = other
		}
	}
	return op, state
}

// collectOperations returns the operations of a history in call order.
func collectOperations(log *history.Log) (ops []*clientOperation) {
	opsByID := map[uint64]*clientOperation{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Call:
			opsByID[e.Op] = &clientOperation{call: e, callSeq: l.Seq}
			ops = append(ops, opsByID[e.Op])
		case history.Return:
			if op := opsByID[e.Op]; op != nil {
				op.returnSeq, op.result = l.Seq, e
			}
		}
	}
	return ops
}

// collectLocksAndRegisters returns the locks and registers of a history, ordered by path.
func collectLocksAndRegisters(log *history.Log) []porcupineObject {
	ops, opsByPath := collectOperations(log), map[string][]clientOperation{}
	for _, op := range cachedReadsToLinearizable(log, leaseOpsToLockOps(keyOpsToLockOps(ops))) {
		for i, c := range op.call.SplitByLock() { // treat each lock in a multi-lock request separately
			opsByPath[c.Path] = append(opsByPath[c.Path],
				clientOperation{call: c, callSeq: op.callSeq, returnSeq: op.returnSeq, result: op.result.ForLock(i)})
		}
	}
	var objects []porcupineObject
	mayHideValues := hasRestrictiveACLRequest(log)
	lost, losses := findLostGrants(log), collectDataLosses(log)
	for _, path := range slices.Sorted(maps.Keys(opsByPath)) {
		objects = append(objects, buildLockObjects(path, dropLostGrantOps(opsByPath[path], lost))...)
		objects = append(objects, addDataLossOps(buildRegisterObject(path, opsByPath[path], mayHideValues), path, losses))
	}
	return objects
}
