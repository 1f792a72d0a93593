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

// Porcupine checks linearizability from the calls and returns of clients, without the log. It
// searches for an order of the operations on an object, each between its call and its return, that a
// small sequential model accepts. There are two models: a lock and a register.
//
// Linearizability is local: a history is linearizable if that of each object is (Herlihy and Wing,
// 1990). So each lock and each value has a search of its own.
type Porcupine struct {
	// Steps bounds the steps that the model takes in one search; 0 means DefaultSteps. An undecided
	// search does not pass.
	Steps int
}

// DefaultSteps bounds one search. A search without a wrong turn takes one step for each operation.
const DefaultSteps = 1_000_000

// Oracle returns the oracle that searches with p.
func (p Porcupine) Oracle() Oracle {
	return Oracle{history.OracleLinearizability, "The exclusive grants of each lock, and the reads and writes of its value, have an order, " +
		"each operation between its call and its return, in which all that callers were told is true.", p.Check}
}

// Check searches for an order of the operations on each object.
func (p Porcupine) Check(log *history.Log) Assessment {
	var v Assessment
	for _, o := range objectsOf(log) {
		v.Checks += uint64(len(o.ops))
		switch p.search(o) {
		case porcupine.Ok:
		case porcupine.Unknown:
			v.undecided(p.steps(), "%d operations on %s", len(o.ops), o.name)
		case porcupine.Illegal:
			op, state := o.stuck()
			v.broke(slices.Compact([]uint64{uint64(op.Call), uint64(op.Return)}),
				"%s: %v: that cannot be true at any moment between events %d and %d; the longest order ends with: %v",
				o.name, op.Input, op.Call, op.Return, state)
		}
	}
	return v
}

// Pages yields the name of each object whose operations have no order, with Porcupine's HTML page of them.
func (p Porcupine) Pages(log *history.Log) iter.Seq2[string, string] {
	return func(yield func(name, page string) bool) {
		for _, o := range objectsOf(log) {
			if p.search(o) != porcupine.Illegal {
				continue
			}
			var page strings.Builder
			_ = porcupine.Visualize(o.model, o.attempts(), &page) // a Builder never fails
			if !yield(o.name, page.String()) {
				return
			}
		}
	}
}

func (p Porcupine) steps() int { return cmp.Or(p.Steps, DefaultSteps) }

// search bounds the search by steps and not by time, so that its result does not depend on the machine.
func (p Porcupine) search(o object) porcupine.CheckResult {
	left, bounded := p.steps(), o.model
	bounded.Step = func(state, input, output any) (bool, any) {
		ok, next := o.model.Step(state, input, output)
		if ok {
			left--
		}
		return ok && left >= 0, next
	}
	switch {
	case porcupine.CheckOperations(bounded, o.ops):
		return porcupine.Ok
	case left < 0:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

// object is a lock or a register, with the operations on it. Their times are the numbers of events.
type object struct {
	name  string
	model porcupine.Model
	ops   []porcupine.Operation
	// rows has the actors in the order of their rows on Porcupine's page.
	rows []string
}

// modelOf returns the model that begins with the zero State. An Op has the arguments and the result of
// an operation. step reports whether the result is true in a state, and returns the next state.
func modelOf[State comparable, Op any](step func(State, Op) (State, bool)) porcupine.Model {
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

// add adds an operation that took effect at some moment between two events.
func (o *object) add(actor string, from, to uint64, op fmt.Stringer) {
	if !slices.Contains(o.rows, actor) {
		o.rows = append(o.rows, actor)
	}
	o.ops = append(o.ops, porcupine.Operation{ClientId: slices.Index(o.rows, actor), Call: int64(from), Return: int64(to), Input: op})
}

// attempts repeats a search that has failed, and returns the longest orders that it found.
func (o *object) attempts() porcupine.LinearizationInfo {
	_, info := porcupine.CheckOperationsVerbose(o.model, o.ops, 0 /* no bound in time */)
	return info
}

// stuck returns the operation that is due after the longest order, and the state that it does not fit.
func (o *object) stuck() (op porcupine.Operation, state any) {
	var longest []int
	info := o.attempts()
	for _, order := range info.PartialLinearizations()[0] {
		// Porcupine returns them in the order of a map, and a finding must be repeatable.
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

// operationsOf returns the operations of a history in call order.
func operationsOf(log *history.Log) (all []*operation) {
	calls := map[uint64]*operation{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Call:
			calls[e.Op] = &operation{call: e, seq: l.Seq}
			all = append(all, calls[e.Op])
		case history.Return:
			if op := calls[e.Op]; op != nil {
				op.ended, op.result = l.Seq, e
			}
		}
	}
	return all
}

// objectsOf returns the locks and registers of a history, ordered by path.
func objectsOf(log *history.Log) []object {
	all, byPath := operationsOf(log), map[string][]operation{}
	for _, op := range withoutCaches(log, withoutLeases(withoutKeys(all))) {
		for i, c := range op.call.Parts() { // an acquire of several locks is an acquire of each
			byPath[c.Path] = append(byPath[c.Path], operation{call: c, seq: op.seq, ended: op.ended, result: op.result.Part(i)})
		}
	}
	var objects []object
	hidden := setsPermissions(log)
	lost, losses := lostGrantsOf(log), lossesOf(log)
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		objects = append(objects, locksOf(path, withoutLost(byPath[path], lost))...)
		objects = append(objects, withLosses(registerOf(path, byPath[path], hidden), path, losses))
	}
	return objects
}
