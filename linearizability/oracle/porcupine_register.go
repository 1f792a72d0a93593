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
	// unseen counts indeterminate writes that have not been observed. Each may take effect later or
	// never. The model applies them lazily to avoid searching every subset.
	unseen int
	// lost is set if a restore may have rolled back the value. New versions must still increase.
	lost bool
}

// content is a register's value. The zero value represents an empty register.
type content struct {
	data    string
	version uint64
	// ephemeral is set if the value is tied to a grant and can disappear at any time.
	ephemeral bool
}

type registerOp struct {
	actor string
	verb  registerVerb
	value content
	// checked makes a write conditional on the current version matching expected.
	checked  bool
	expected uint64
}

type registerVerb string

const (
	reads      registerVerb = "reads"
	writes     registerVerb = "writes"
	mayWrite   registerVerb = "may write"
	isRejected registerVerb = "fails to write"
	loses      registerVerb = "loses its data and reverts to an earlier value or"
)

func (r register) step(op registerOp) (next register, ok bool) {
	switch op.verb {
	case reads:
		if op.value.version == r.value.version {
			return r, op.value == r.value
		}
		return r.explainChange(op.value)
	case writes:
		if op.checked && op.expected != r.value.version {
			r, ok = r.explainChange(content{version: op.expected})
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

// set stores or clears the value. Versions must increase.
func (r register) set(v content) (register, bool) {
	return register{value: v, last: max(r.last, v.version), unseen: r.unseen}, v.version == 0 || v.version > r.last
}

// explainChange sets the register to v and reports whether that could have happened without an
// acknowledged write. The possible causes are a restore, the removal of an ephemeral value and a write
// with an unknown outcome.
func (r register) explainChange(v content) (register, bool) {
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

// registerOf builds a register from a path's writes and linearizable reads. If hidden is set, empty
// reads are ignored because an ACL may have filtered the value.
func registerOf(path string, ops []operation, hidden bool) object {
	o := object{name: "the value of " + path, model: modelOf(register.step)}
	for _, op := range ops {
		c, told := op.call, op.result.Value
		in := registerOp{actor: c.Worker, value: content{data: c.Data}, checked: c.CheckVersion, expected: c.IfVersion}
		if told.Data != "" {
			in.value = content{told.Data, told.Version, told.GrantToken != 0}
		}
		switch {
		case c.Operation == history.OpReadValue && op.succeeded() && c.MaxStaleness == 0 && (told.Data != "" || !hidden):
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

// setsPermissions reports whether any client tried to set an ACL, which could hide values from readers.
func setsPermissions(log *history.Log) bool {
	return slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		e, is := l.Event.(history.Request)
		return is && e.Command.Kind == history.CommandSetACL
	})
}
