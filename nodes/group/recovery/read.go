package recovery

import (
	"errors"
	"fmt"
	"log/slog"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
)

// ErrEmpty is returned by Read for stores without any data.
var ErrEmpty = errors.New("epoch: no data")

// unreadable is the panic with which the replica reports an entry that it cannot apply.
type unreadable string

// Read returns the state of a stopped node, and where it ends: the newest snapshot with every entry of
// the log. The caller sets State.Saved.
func Read(stores raftwire.Stores, limits engine.Limits, logger *slog.Logger) (s State, end raftwire.End, err error) {
	machine, err := replica.New(engine.Config{Epoch: 1, Limits: limits}, logger, func(reason string) { panic(unreadable(reason)) })
	if err != nil {
		return State{}, raftwire.End{}, err
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case unreadable:
			s, err = State{}, fmt.Errorf("epoch: %s", string(r))
		default:
			panic(r)
		}
	}()
	end, err = raftwire.Replay(stores, machine)
	if err != nil {
		return State{}, raftwire.End{}, err
	}
	if end.Index == 0 {
		return State{}, raftwire.End{}, ErrEmpty
	}
	machine.Locked(func(e *engine.Engine) { s = State{Engine: e, Index: end.Index, Term: end.Term} })
	return s, end, nil
}
