package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Keys takes keys at a Redis port, writes to their resources while they are valid, and deletes them.
type Keys struct {
	// The keys have Count numbers from First on. KeyPath returns their locks.
	First, Count int
	TTL          time.Duration
	// Wait is how long the worker polls, and Timeout how long it waits for each reply.
	Wait, Timeout time.Duration
	// Times is how often the worker takes the keys in a row. Several such workers make a key hot.
	Times int
	// Script takes even a single key with a script, which returns the tokens. Otherwise LOCKSTEP.TOKEN follows SET NX.
	Script bool
	// Roams sends each command to the next node. Otherwise the worker stays with a node until a command fails.
	Roams bool
	// Again tries to take the keys once more with the same value, as programs with a constant value do.
	Again bool
	// Keep and Act are as in Acquire. Extend is the TTL from halfway through on, which may be shorter; 0 means no change.
	// After Forever, the keys stay taken if the process dies, so no drawn plan has that.
	Keep, Act, Extend time.Duration
	// Late is a pause after Keep. The worker then writes once more, even if the keys are no longer valid.
	Late time.Duration
	// Abandons lets the keys run out instead of deleting them.
	Abandons bool
}

// KeyPath returns the lock of a key. Its last segment is the key's name.
func KeyPath(number int) string { return named("/redis/0/k", number) }

func (a *Keys) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Count("first", &a.First, 0, 1000, 0),
		planfield.Count("count", &a.Count, 1, maxAtOnce, 1),
		planfield.Duration("ttl", &a.TTL, time.Millisecond, maxDuration, time.Second),
		planfield.Duration("wait", &a.Wait, 0, maxDuration, 0),
		planfield.Duration("timeout", &a.Timeout, time.Millisecond, maxDuration, 3*time.Second),
		planfield.Count("times", &a.Times, 1, 1000, 1),
		planfield.Yes("script", &a.Script), planfield.Yes("roams", &a.Roams), planfield.Yes("again", &a.Again),
		planfield.Duration("keep", &a.Keep, 0, maxDuration, 0),
		planfield.Duration("act", &a.Act, 0, maxDuration, 0),
		bound("extend", &a.Extend, 0),
		planfield.Duration("late", &a.Late, 0, maxDuration, 0),
		planfield.Yes("abandons", &a.Abandons),
	}
}
