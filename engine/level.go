package engine

// Level says which decisions the engine makes. Nodes of two versions run side by side during an
// upgrade, and their replicas must decide alike. So a decision that has changed applies only from the
// level on that names it. The leader raises the level as soon as all members know it, and the log says
// at which entry. A level is never lowered.
type Level uint32

const (
	// LevelShares is the level from which on principals are charged for all that they use, the service
	// keeps the ages of owners, and certificates of nodes can be revoked by their names.
	LevelShares Level = 1
	// LevelExtend is the level from which on all members know Extend.
	LevelExtend Level = 2
	// LevelLeases is the level from which on all members know leases and passwords.
	LevelLeases Level = 3
	// LevelKeys is the level from which on all members know keys.
	LevelKeys Level = 4
	// LastLevel is the highest level that this program knows.
	LastLevel = LevelKeys
)

// RaiseLevel raises the level, unless it is as high already.
//
//lockstep:command 22
type RaiseLevel struct {
	Term  uint64
	Level Level
}

// Level returns the level of the state.
func (st *state) Level() Level { return st.level }

func (e *Engine) raiseLevel(c *RaiseLevel) Result {
	if c.Term != e.term {
		return e.late()
	}
	e.level = max(e.level, c.Level)
	return &Done{Position: e.position()}
}
