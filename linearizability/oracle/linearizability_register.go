package oracle

import (
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// registerState is the model of a lock's value: read, write, and compare-and-set by version.
type registerState struct {
	value      registerValue
	maxVersion uint64
	// indeterminateCount counts indeterminate writes that have not been observed. Each may take effect later or
	// never. The model applies them lazily to avoid searching every subset.
	indeterminateCount int
	// mayBeRolledBack is set if a restore may have rolled back the value. New versions must still increase.
	mayBeRolledBack bool
}

// registerValue is a register's value. The zero value represents an empty register.
type registerValue struct {
	data    string
	version uint64
	// ephemeral is set if the value is tied to a grant and can disappear at any time.
	ephemeral bool
}

type registerOp struct {
	actor string
	kind  registerOpKind
	value registerValue
	// isConditional makes a write require that the current version is expectedVersion.
	isConditional   bool
	expectedVersion uint64
}

type registerOpKind string

const (
	registerOpRead               registerOpKind = "reads"
	registerOpWrite              registerOpKind = "writes"
	registerOpIndeterminateWrite registerOpKind = "may write"
	registerOpRejectedWrite      registerOpKind = "fails to write"
	registerOpDataLoss           registerOpKind = "loses its data and reverts to an earlier value or"
)

func (r registerState) step(op registerOp) (next registerState, ok bool) {
	switch op.kind {
	case registerOpRead:
		if op.value.version == r.value.version {
			return r, op.value == r.value
		}
		return r.applyUnackedChange(op.value)
	case registerOpWrite:
		if op.isConditional && op.expectedVersion != r.value.version {
			r, ok = r.applyUnackedChange(registerValue{version: op.expectedVersion})
			if !ok {
				return r, false
			}
		}
		return r.withValue(op.value)
	case registerOpIndeterminateWrite:
		r.indeterminateCount++
		return r, true
	case registerOpDataLoss:
		r.mayBeRolledBack = true
		return r, true
	case registerOpRejectedWrite:
		return r, op.expectedVersion != r.value.version || r.value.ephemeral || r.indeterminateCount > 0 || r.mayBeRolledBack
	}
	return r, false
}

// withValue stores or clears the value. Versions must increase.
func (r registerState) withValue(v registerValue) (registerState, bool) {
	return registerState{value: v, maxVersion: max(r.maxVersion, v.version), indeterminateCount: r.indeterminateCount}, v.version == 0 ||
		v.version > r.maxVersion
}

// applyUnackedChange sets the register to v and reports whether that could have happened without an
// acknowledged write. The possible causes are a restore, the removal of an ephemeral value and a write
// with an unknown outcome.
func (r registerState) applyUnackedChange(v registerValue) (registerState, bool) {
	switch {
	case r.mayBeRolledBack:
		r, _ = r.withValue(v)
		return r, true
	case v.version == 0 && r.value.ephemeral:
	case r.indeterminateCount > 0:
		r.indeterminateCount--
	default:
		return r, false
	}
	return r.withValue(v)
}

func (r registerState) String() string { return r.value.String() }

func (v registerValue) String() string {
	if v.data == "" {
		return "no value"
	}
	return fmt.Sprintf("%q (version %d)", v.data, v.version)
}

func (op registerOp) String() string {
	text := fmt.Sprintf("%s %s %v", op.actor, op.kind, op.value)
	if op.isConditional {
		text += fmt.Sprintf(" in place of version %d", op.expectedVersion)
	}
	return text
}

// buildRegisterObject builds a register from a path's writes and linearizable reads. If mayHideValues
// is set, empty reads are ignored because an ACL may have filtered the value.
func buildRegisterObject(path string, ops []clientOperation, mayHideValues bool) porcupineObject {
	o := porcupineObject{name: "the value of " + path, model: newPorcupineModel(registerState.step)}
	for _, op := range ops {
		c, got := op.call, op.result.Value
		input := registerOp{actor: c.Worker, value: registerValue{data: c.Data}, isConditional: c.CheckVersion, expectedVersion: c.IfVersion}
		if got.Data != "" {
			input.value = registerValue{got.Data, got.Version, got.GrantToken != 0}
		}
		switch {
		case c.Operation == history.OpReadValue && op.succeeded() && c.MaxStaleness == 0 && (got.Data != "" || !mayHideValues):
			input.kind = registerOpRead
		case c.Operation != history.OpSetValue:
			continue
		case op.succeeded():
			input.kind = registerOpWrite
		case op.result.Error == "ErrValueChanged":
			input.kind = registerOpRejectedWrite
		case op.result.Outcome == history.OutcomeRejected:
			continue // it had no effect
		default:
			input.kind, op.returnSeq = registerOpIndeterminateWrite, op.callSeq
		}
		o.addOperation(c.Worker, op.callSeq, op.returnSeq, input)
	}
	return o
}

// hasRestrictiveACLRequest reports whether any client tried to set an ACL that could hide values from readers.
func hasRestrictiveACLRequest(log *history.Log) bool {
	return slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		e, ok := l.Event.(history.Request)
		return ok && e.Command.Kind == history.CommandSetACL &&
			!slices.ContainsFunc(e.Command.ACL.Rules.Items(), func(r history.AccessRule) bool { return r.Principal == "*" && r.Path == rootPath })
	})
}
