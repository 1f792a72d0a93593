package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Campaign wins the election at Path, remains the leader for HoldFor, and resigns.
type Campaign struct {
	Path    string
	HoldFor time.Duration
}

// EnterBarrier enters the double barrier at Path, works for HoldFor, and leaves.
type EnterBarrier struct {
	Path         string
	Participants int
	HoldFor      time.Duration
}

// UseGate keeps the gate at Path closed for the duration CloseFor. If CloseFor is zero, the step waits for the
// gate to open instead.
type UseGate struct {
	Path     string
	CloseFor time.Duration
}

// JoinGroup joins a group for the duration HoldFor. Path has the form GROUP/NAME. If DrainFor is nonzero, the
// member withdraws that long before leaving.
type JoinGroup struct {
	Path              string
	HoldFor, DrainFor time.Duration
	StrictMembership  bool
}

func (c *Campaign) fields() []planfield.Field {
	return []planfield.Field{pathField("path", &c.Path, "/election"), planfield.Duration("keep", &c.HoldFor, 0, maxDurationFieldValue, 0)}
}

func (b *EnterBarrier) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &b.Path, "/barrier"), planfield.Int("size", &b.Participants, 1, maxBurstSize, 2),
		planfield.Duration("keep", &b.HoldFor, 0, maxDurationFieldValue, 0),
	}
}

func (g *UseGate) fields() []planfield.Field {
	return []planfield.Field{pathField("path", &g.Path, "/gate"), planfield.Duration("close", &g.CloseFor, 0, maxDurationFieldValue, 0)}
}

func (g *JoinGroup) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &g.Path, "/group/a"), planfield.Duration("keep", &g.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("drain", &g.DrainFor, 0, maxDurationFieldValue, 0), planfield.Bool("strict", &g.StrictMembership),
	}
}

func (p Plan) usesRecipes() bool {
	return len(ActionsOfType[*Campaign](p))+len(ActionsOfType[*EnterBarrier](p))+len(ActionsOfType[*UseGate](p))+
		len(ActionsOfType[*JoinGroup](p)) > 0
}
