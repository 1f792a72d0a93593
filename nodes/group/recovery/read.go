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
var ErrEmpty = errors.New("node has no data")

// unreadable is the panic value for an entry that the replica cannot apply.
type unreadable string

// Read rebuilds a stopped node's state from its newest snapshot and its log. The caller must set State.Saved.
func Read(stores raftwire.Stores, limits engine.Limits, logger *slog.Logger) (s State, end raftwire.End, err error) {
	machine, err := replica.New(engine.Config{Epoch: 1, Limits: limits}, logger, func(reason error) { panic(unreadable(reason.Error())) })
	if err != nil {
		return State{}, raftwire.End{}, err
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case unreadable:
			s, err = State{}, fmt.Errorf("cannot replay the log: %s", string(r))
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
