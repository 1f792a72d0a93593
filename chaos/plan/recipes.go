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
// member withdraws that long before leaving. If UpdateData is set, it replaces its data after joining.
type JoinGroup struct {
	Path                         string
	HoldFor, DrainFor            time.Duration
	StrictMembership, UpdateData bool
}

// Observe follows the leader of the election at Path or, if IsGroup is set, the members of the group. It
// stops after StopAfter. If the faults heal first, it waits until its view is up to date.
type Observe struct {
	Path      string
	IsGroup   bool
	StopAfter time.Duration
	// DelayPerView is how long the consumer takes to process each view.
	DelayPerView time.Duration
}

// UseLockRecipe calls a recipe that runs a function under a lock. The function takes HoldFor.
type UseLockRecipe struct {
	Recipe LockRecipe
	Path   string
	// Permits is the number of permits that RecipeSemaphore acquires, out of RecipeSemaphoreSize.
	Permits int
	HoldFor time.Duration
}

// RecipeSemaphoreSize is the total number of permits in a RecipeSemaphore.
const RecipeSemaphoreSize = 3

// LockRecipe selects the function that a UseLockRecipe step calls.
type LockRecipe uint8

// The recipes are the three methods of rwlock.RW, semaphore.Semaphore.Do and members.Freeze.
const (
	RecipeRead LockRecipe = iota + 1
	RecipeWrite
	RecipeUpdate
	RecipeSemaphore
	RecipeFreeze
)

var lockRecipeNames = []string{
	RecipeRead: "read", RecipeWrite: "write", RecipeUpdate: "update", RecipeSemaphore: "semaphore", RecipeFreeze: "freeze",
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
		planfield.Bool("update", &g.UpdateData),
	}
}

func (o *Observe) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &o.Path, "/election"), planfield.Bool("group", &o.IsGroup),
		planfield.Duration("keep", &o.StopAfter, 0, maxDurationFieldValue, maxDurationFieldValue),
		planfield.Duration("slow", &o.DelayPerView, 0, maxDurationFieldValue, 0),
	}
}

func (u *UseLockRecipe) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Enum("call", &u.Recipe, lockRecipeNames, RecipeUpdate), pathField("path", &u.Path, "/rwlock"),
		planfield.Int("permits", &u.Permits, 0, RecipeSemaphoreSize, 0), planfield.Duration("keep", &u.HoldFor, 0, maxDurationFieldValue, 0),
	}
}

func (p Plan) usesRecipes() bool {
	return len(ActionsOfType[*Campaign](p))+len(ActionsOfType[*EnterBarrier](p))+len(ActionsOfType[*UseGate](p))+
		len(ActionsOfType[*JoinGroup](p))+len(ActionsOfType[*UseLockRecipe](p)) > 0
}
