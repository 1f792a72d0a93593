//go:build unix

package harness

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/client"
)

// GrantInterval is an interval during which a client considered an exclusive grant valid. All intervals are
// measured on the same clock.
type GrantInterval struct {
	Path               string
	Client             string
	Token              client.Token
	Floor              client.Token
	StartTime, EndTime time.Time
}

// GrantIntervals records intervals. It is safe for concurrent use.
type GrantIntervals struct {
	mu        sync.Mutex
	intervals []GrantInterval
}

// HoldAndRecord monitors a grant for up to d and records how long it remained valid. Call it immediately after
// acquiring the lock, and release the lock as soon as it returns.
func (gi *GrantIntervals) HoldAndRecord(holder string, g *client.Grant, d time.Duration) (held bool) {
	record := GrantInterval{Path: g.Path(), Client: holder, Token: g.Token(), Floor: g.Floor(), StartTime: time.Now()}
	until := g.HeldUntil()
	release, poll := time.After(d), time.Tick(5*time.Millisecond)
	for holding := true; holding; {
		select {
		case <-release:
			holding = false
		case <-poll:
		}
		if u := g.HeldUntil(); !u.IsZero() {
			until = u
		}
		held = g.Held()
		if !held {
			break
		}
	}
	record.EndTime = time.Now()
	if !held && until.Before(record.EndTime) {
		record.EndTime = until
	}
	gi.Add(record)
	return held
}

// Add records an interval.
func (gi *GrantIntervals) Add(v GrantInterval) {
	gi.mu.Lock()
	defer gi.mu.Unlock()
	gi.intervals = append(gi.intervals, v)
}

// All returns the intervals recorded so far.
func (gi *GrantIntervals) All() []GrantInterval {
	gi.mu.Lock()
	defer gi.mu.Unlock()
	return slices.Clone(gi.intervals)
}

// CheckMutualExclusion returns the first violation: two clients that considered one lock valid at the same time, a
// token that was granted twice, or a later holder with a smaller token.
func (gi *GrantIntervals) CheckMutualExclusion() error {
	all := gi.All()
	seen := map[client.Token]GrantInterval{}
	for _, x := range all {
		if y, twice := seen[x.Token]; twice {
			return fmt.Errorf("token %v was given twice: %v and %v", x.Token, y, x)
		}
		seen[x.Token] = x
	}
	slices.SortFunc(all, func(x, y GrantInterval) int {
		return cmp.Or(cmp.Compare(x.Path, y.Path), x.StartTime.Compare(y.StartTime))
	})
	for i := 1; i < len(all); i++ {
		x, y := all[i-1], all[i]
		switch {
		case x.Path != y.Path:
		case y.StartTime.Before(x.EndTime):
			return fmt.Errorf("two holders for %v: %v and %v", x.EndTime.Sub(y.StartTime), x, y)
		case y.Token <= x.Token:
			return fmt.Errorf("the token did not rise: %v then %v", x, y)
		case y.Floor < x.Token:
			return fmt.Errorf("the floor is below an earlier exclusive grant: %v then %v", x, y)
		}
	}
	return nil
}

// String describes the interval for a test's failure message.
func (i GrantInterval) String() string {
	return fmt.Sprintf("%s by %s with token %v floor %v from %s to %s", i.Path, i.Client, i.Token, i.Floor,
		i.StartTime.Format("15:04:05.000000"), i.EndTime.Format("15:04:05.000000"))
}
