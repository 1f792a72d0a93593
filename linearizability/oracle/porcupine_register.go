package oracle

import (
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// register is the model of a lock's value: read, write, and compare-and-set by version.
type register struct {
	value content
	// last is the highest version so far.
	last uint64
	// unseen counts the writes of unknown outcome whose effect nobody has seen. Each may take effect at
	// any later moment, or never. The model decides that only when a result needs it, which spares the
	// search all subsets of these writes.
	unseen int
	// lost means that a backup may have brought back any earlier value. New versions must still rise.
	lost bool
}

// content is a value. The zero content means that there is none.
type content struct {
	data    string
	version uint64
	// ephemeral means that the value ends with a grant, which may be at any moment.
	ephemeral bool
}

type registerOp struct {
	actor string
	verb  registerVerb
	value content
	// checked means that a write requires the current value to have the version expected.
	checked  bool
	expected uint64
}

type registerVerb string

const (
	reads      registerVerb = "reads"
	writes     registerVerb = "writes"
	mayWrite   registerVerb = "may write"
	isRejected registerVerb = "is refused to write"
	loses      registerVerb = "loses its data, and has an earlier value or"
)

func (r register) step(op registerOp) (next register, ok bool) {
	switch op.verb {
	case reads:
		if op.value.version == r.value.version {
			return r, op.value == r.value
		}
		return r.becomes(op.value)
	case writes:
		if op.checked && op.expected != r.value.version {
			r, ok = r.becomes(content{version: op.expected})
			if !ok {
				return r, false
			}
		}
		return r.set(op.value)
	case mayWrite:
		r.unseen++
		return r, true
	case loses:
		r.lost = true
		return r, true
	case isRejected:
		return r, op.expected != r.value.version || r.value.ephemeral || r.unseen > 0 || r.lost
	}
	return r, false
}

// set stores or clears the value. Versions must rise.
func (r register) set(v content) (register, bool) {
	return register{value: v, last: max(r.last, v.version), unseen: r.unseen}, v.version == 0 || v.version > r.last
}

// becomes changes the value although no caller was told of a write.
func (r register) becomes(v content) (register, bool) {
	switch {
	case r.lost:
		r, _ = r.set(v)
		return r, true
	case v.version == 0 && r.value.ephemeral:
	case r.unseen > 0:
		r.unseen--
	default:
		return r, false
	}
	return r.set(v)
}

func (r register) String() string { return r.value.String() }

func (c content) String() string {
	if c.data == "" {
		return "no value"
	}
	return fmt.Sprintf("%q (version %d)", c.data, c.version)
}

func (op registerOp) String() string {
	says := fmt.Sprintf("%s %s %v", op.actor, op.verb, op.value)
	if op.checked {
		says += fmt.Sprintf(" in place of version %d", op.expected)
	}
	return says
}

// registerOf translates the writes and the linearizable reads of a path's value for the model. If values may be
// hidden from readers, a read without a value shows nothing.
func registerOf(path string, ops []operation, hidden bool) object {
	o := object{name: "the value of " + path, model: modelOf(register.step)}
	for _, op := range ops {
		c, told := op.call, op.result.Value
		in := registerOp{actor: c.Worker, value: content{data: c.Data}, checked: c.Checked, expected: c.Version}
		if told.Data != "" {
			in.value = content{told.Data, told.Version, told.Grant != 0}
		}
		switch {
		case c.Operation == history.OpReadValue && op.succeeded() && c.Stale == 0 && (told.Data != "" || !hidden):
			in.verb = reads
		case c.Operation != history.OpSetValue:
			continue
		case op.succeeded():
			in.verb = writes
		case op.result.Error == "ErrValueChanged":
			in.verb = isRejected
		case op.result.Outcome == history.OutcomeRejected:
			continue // it had no effect
		default:
			in.verb, op.ended = mayWrite, op.seq
		}
		o.add(c.Worker, op.seq, op.ended, in)
	}
	return o
}

// setsPermissions reports whether a client asked for an access control list, which may hide values from readers.
func setsPermissions(log *history.Log) bool {
	return slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		e, is := l.Event.(history.Request)
		return is && e.Command.Kind == history.CommandSetACL
	})
}
