package nodes

import (
	"time"

	"lockstep/engine"
)

// askAgain is how long a leader waits before it asks again whether all members know the last level.
const askAgain = 5 * time.Second

// KnowOnly lets this node act as one of an earlier version, which knows only commands up to kind: it says so, and does
// not raise the level. Tests and the simulator use it.
func (n *Node) KnowOnly(kind engine.CommandKind) { n.knows.Store(uint32(kind)) }

// raiser raises the engine's level while this node leads. Only keepMembers uses it.
type raiser struct {
	node *Node
	// next is when the members are asked next, and waits why the last attempt failed.
	next  time.Time
	waits string
}

// look raises the level if all members know the last one.
func (r *raiser) look() {
	n := r.node
	t, now := n.tracker.Current(), n.deps.Clocks.Mono.Now()
	if t == nil || now.Before(r.next) || n.level() >= engine.LastLevel || n.knows.Load() < uint32(engine.LastKind) {
		return
	}
	r.next = now.Add(askAgain)
	asking, cancel := n.timeout(understoodWithin)
	defer cancel()
	// A program that knows the last command also knows the last level. A level without a new command has to be told in
	// AbilitiesReply.
	if err := n.Understood(asking, engine.LastKind); err != nil {
		if r.waits != err.Error() {
			r.waits = err.Error()
			n.deps.Logger.Info("new rules apply when all members have this version", "reason", err)
		}
		return
	}
	_ = t.SubmitOwn(&engine.RaiseLevel{Term: t.Term(), Level: engine.LastLevel}, ignored{}) // if it fails, there will be another
}

func (n *Node) level() (level engine.Level) {
	n.replica.Read(func(e *engine.Engine) { level = e.Level() })
	return level
}

// ignored is the completion of a command whose answer does not matter.
type ignored struct{}

// Decided implements propose.Completion.
func (ignored) Decided(engine.Result) {}

// Failed implements propose.Completion.
func (ignored) Failed(error) {}
