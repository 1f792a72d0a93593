package recovery

import (
	"errors"
	"fmt"
	"log/slog"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
)

// ErrNoData is returned by ReadSavedState for stores without any data.
var ErrNoData = errors.New("node has no data")

// replayPanic is the panic value for an entry that the replica cannot apply.
type replayPanic string

// ReadSavedState rebuilds a stopped node's state from its newest snapshot and its log. The caller
// must set SavedState.SavedAt.
func ReadSavedState(stores raftwire.Stores, limits engine.Limits, logger *slog.Logger) (s SavedState,
	end raftwire.StoppedNodeState, err error,
) {
	machine, err := replica.New(engine.Config{Epoch: 1, Limits: limits}, logger, func(reason error) { panic(replayPanic(reason.Error())) })
	if err != nil {
		return SavedState{}, raftwire.StoppedNodeState{}, err
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case replayPanic:
			s, err = SavedState{}, fmt.Errorf("cannot replay the log: %s", string(r))
		default:
			panic(r)
		}
	}()
	end, err = raftwire.ReplayStores(stores, machine)
	if err != nil {
		return SavedState{}, raftwire.StoppedNodeState{}, err
	}
	if end.Index == 0 {
		return SavedState{}, raftwire.StoppedNodeState{}, ErrNoData
	}
	machine.WithLock(func(e *engine.Engine) { s = SavedState{Engine: e, Index: end.Index, Term: end.Term} })
	return s, end, nil
}
