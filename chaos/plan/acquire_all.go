package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// AcquireAll acquires several locks with one request, writes to the resource of each, and releases
// them together.
type AcquireAll struct {
	// Locks lists up to maxLocksPerRequest distinct locks, in any order.
	Locks []LockRequest
	// The remaining fields have the same meaning as in Acquire.
	Priority               int
	MaxWait                time.Duration
	HoldLimit, LockDelay   time.Duration
	Timeout                time.Duration
	Owner                  int
	HoldFor, WriteInterval time.Duration
	RevokeReleaseDelay     time.Duration
	EndAction              EndAction
}

// LockRequest is one lock in a multi-lock request.
type LockRequest struct {
	Path string
	Mode Mode
	// Permits is the number of permits to acquire from a semaphore of size TotalPermits. If it is zero, the
	// request is for a regular lock in the given Mode.
	Permits, TotalPermits int
}

const maxLocksPerRequest = 8

func (a *AcquireAll) fields() []planfield.Field {
	return []planfield.Field{
		{Name: "locks", Value: lockListValue{&a.Locks}},
		planfield.Int("priority", &a.Priority, 0, maxPriority, 0),
		durationOrForeverField("wait", &a.MaxWait, Forever),
		planfield.Duration("hold", &a.HoldLimit, 0, maxDurationFieldValue, 0),
		planfield.Duration("delay", &a.LockDelay, 0, maxDurationFieldValue, 0),
		planfield.Duration("timeout", &a.Timeout, 0, maxDurationFieldValue, 0),
		planfield.Int("owner", &a.Owner, 0, 1<<16, 0),
		planfield.Duration("keep", &a.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("act", &a.WriteInterval, 0, maxDurationFieldValue, 0),
		planfield.Duration("yield", &a.RevokeReleaseDelay, 0, maxDurationFieldValue, 0),
		planfield.Enum("end", &a.EndAction, endActionNames, EndActionRelease),
	}
}

// PerLockAcquires returns one Acquire for each lock of the request.
func (a *AcquireAll) PerLockAcquires() []Acquire {
	all := make([]Acquire, len(a.Locks))
	for i, l := range a.Locks {
		all[i] = Acquire{
			Path: l.Path, Mode: l.Mode, Permits: l.Permits, TotalPermits: l.TotalPermits, Priority: a.Priority,
			MaxWait: a.MaxWait, HoldLimit: a.HoldLimit, LockDelay: a.LockDelay,
			Timeout: a.Timeout, API: APILockHandle, Owner: a.Owner, HoldFor: a.HoldFor, WriteInterval: a.WriteInterval,
			RevokeReleaseDelay: a.RevokeReleaseDelay, EndAction: a.EndAction,
		}
	}
	return all
}

func (a *AcquireAll) dedupeLocks() {
	var unique []LockRequest
	for _, l := range a.Locks {
		if !slices.ContainsFunc(unique, func(other LockRequest) bool { return other.Path == l.Path }) {
			unique = append(unique, l)
		}
	}
	a.Locks = unique
}

// PerLockAcquires returns one Acquire for each lock that the step requests.
func (s Step) PerLockAcquires() []Acquire {
	switch a := s.Action.(type) {
	case *Acquire:
		return []Acquire{*a}
	case *AcquireAll:
		return a.PerLockAcquires()
	}
	return nil
}

// HasMultiLockRequests reports whether the plan has multi-lock requests. These wait in every lock's
// queue and block the requests behind them.
func (p Plan) HasMultiLockRequests() bool {
	return len(ActionsOfType[*AcquireAll](p)) > 0 ||
		slices.ContainsFunc(ActionsOfType[*AcquireLease](p), func(a *AcquireLease) bool { return len(a.Locks) > 1 })
}

// String returns the path, followed by the mode or permits unless the lock is exclusive, such as
// /a, /b:shared, /c:2of5.
func (r LockRequest) String() string {
	switch {
	case r.Permits > 0:
		return fmt.Sprintf("%s:%dof%d", r.Path, r.Permits, r.TotalPermits)
	case r.Mode != ModeExclusive:
		return r.Path + ":" + r.Mode.String()
	}
	return r.Path
}

func parseLockRequest(s string) (LockRequest, error) {
	req := LockRequest{Mode: ModeExclusive}
	var suffix string
	var hasSuffix bool
	req.Path, suffix, hasSuffix = strings.Cut(s, ":")
	if err := checkPath(req.Path); err != nil || !hasSuffix {
		return req, err
	}
	if i := slices.Index(modeNames, suffix); i > 0 {
		req.Mode = Mode(i)
		return req, nil
	}
	permits, total, isSemaphore := strings.Cut(suffix, "of")
	var permitsErr, totalErr error
	req.Permits, permitsErr = strconv.Atoi(permits)
	req.TotalPermits, totalErr = strconv.Atoi(total)
	if !isSemaphore || permitsErr != nil || totalErr != nil || req.Permits < 1 ||
		req.Permits > req.TotalPermits || req.TotalPermits > maxPermits {
		return req, fmt.Errorf("%q is neither a mode such as shared, nor permits such as 2of5", suffix)
	}
	return req, nil
}

type lockListValue struct{ locks *[]LockRequest }

func defaultLocks() []LockRequest {
	return []LockRequest{{Path: "/a", Mode: ModeExclusive}, {Path: "/b", Mode: ModeExclusive}}
}

func (v lockListValue) Text() string { return formatLockList(*v.locks) }

func formatLockList(locks []LockRequest) string {
	texts := make([]string, len(locks))
	for i, req := range locks {
		texts[i] = req.String()
	}
	return strings.Join(texts, ",")
}

func (v lockListValue) Set(text string) error {
	var locks []LockRequest
	for item := range strings.SplitSeq(text, ",") {
		req, err := parseLockRequest(item)
		if err != nil {
			return err
		}
		locks = append(locks, req)
	}
	*v.locks = locks
	return v.Check()
}

func (v lockListValue) Check() error {
	if n := len(*v.locks); n == 0 || n > maxLocksPerRequest {
		return fmt.Errorf("%d locks in one request: must be between 1 and %d", n, maxLocksPerRequest)
	}
	seen := map[string]bool{}
	for _, req := range *v.locks {
		if parsed, err := parseLockRequest(req.String()); err != nil || parsed != req || strings.Contains(req.Path, ",") {
			return fmt.Errorf("%q is not a lock such as /a, /b:shared or /c:2of5", req.String())
		}
		if seen[req.Path] {
			return fmt.Errorf("%s is named twice", req.Path)
		}
		seen[req.Path] = true
	}
	return nil
}

func (v lockListValue) IsDefault() bool { return slices.Equal(*v.locks, defaultLocks()) }
func (v lockListValue) Reset()          { *v.locks = defaultLocks() }

// ShrinkCandidates returns variants of the list with one lock removed, followed by variants with one lock
// changed to exclusive mode.
func (v lockListValue) ShrinkCandidates() (texts []string) {
	if v.IsDefault() {
		return nil
	}
	for i := range *v.locks {
		if len(*v.locks) > 1 {
			texts = append(texts, formatLockList(slices.Delete(slices.Clone(*v.locks), i, i+1)))
		}
	}
	for i, req := range *v.locks {
		if plain := (LockRequest{Path: req.Path, Mode: ModeExclusive}); req != plain {
			locks := slices.Clone(*v.locks)
			locks[i] = plain
			texts = append(texts, formatLockList(locks))
		}
	}
	return texts
}

func (v lockListValue) Randomize(*rand.Rand) { v.Reset() }

func (v lockListValue) SampleText(n uint64) string {
	samples := []string{"/a", "/a,/b", "/b,/a:shared", "/a/b:intent-exclusive,/a,/ü/1:2of5"}
	return samples[n%uint64(len(samples))]
}
