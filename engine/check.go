package engine

import (
	"cmp"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"lockstep/api/lockpath"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
)

// Check validates cmd independently of the engine state and returns a rejection if it is invalid.
// Nodes call it before proposing a command, and Apply calls it again because it cannot trust the log
// contents.
func Check(cmd Command) *Rejected {
	if err := cmd.check(); err != nil {
		return &Rejected{Reason: ReasonInvalid, Detail: err.Error()}
	}
	return nil
}

func (c *BecomeLeader) check() error {
	if EpochOf(c.Token) >= MaxEpoch {
		return errors.New("the first token is too high")
	}
	return cmp.Or(checkText("node", c.Node, MaxNodeBytes), checkSome("node", len(c.Node) > 0), checkSome("term", c.Term > 0))
}

func (c *Unresponsive) check() error {
	return cmp.Or(checkDecision(c.Term, c.Session), checkSpan("observed silence", c.HeartbeatAge, 1, MaxTTL))
}

func (c *Release) check() error {
	return cmp.Or(c.checkHeader(), checkSome("owner", c.Owner > 0), checkSome("token", c.Token > 0), checkPath(c.Path))
}

func (c *Revoke) check() error {
	return cmp.Or(c.checkHeader(), checkSome("token", c.Token > 0), checkPath(c.Path), checkText("reason", c.Reason, MaxReasonBytes))
}

func (c *AckRevocation) check() error {
	return cmp.Or(c.checkHeader(), checkSome("revocation number", c.RevocationNumber > 0))
}

func (c *RaiseClusterVersion) check() error {
	return cmp.Or(checkSome("term", c.Term > 0), checkSome("version", c.Version > 0))
}

func (c *Tick) check() error          { return checkSome("term", c.Term > 0) }
func (c *EndSession) check() error    { return c.checkHeader() }
func (c *Alive) check() error         { return checkDecision(c.Term, c.Session) }
func (c *ExpireSession) check() error { return checkDecision(c.Term, c.Session) }

// checkDecision validates a leader-generated command that targets a session.
func checkDecision(term uint64, s SessionID) error {
	return cmp.Or(checkSome("term", term > 0), checkSome("session", s > 0))
}

func checkSome(name string, ok bool) error {
	if ok {
		return nil
	}
	return errors.New("no " + name + " was specified")
}

func checkText(name, text string, limit int) error {
	switch {
	case len(text) > limit:
		return fmt.Errorf("%s is too long: %d bytes (maximum %d)", name, len(text), limit)
	case !utf8.ValidString(text):
		return errors.New("the " + name + " is not valid UTF-8")
	default:
		return nil
	}
}

func checkSpan(name string, d, low, high time.Duration) error {
	if d < low || d > high {
		return fmt.Errorf("invalid %s %v: must be between %v and %v", name, d, low, high)
	}
	return nil
}

func checkPath(path string) error { return lockpath.Validate(path) }

func (r *Request) checkHeader() error {
	switch {
	case r.Session == 0:
		return errors.New("no session was specified")
	case r.Sequence == 0 || r.Sequence > MaxSequence:
		return fmt.Errorf("invalid sequence number %d: must be between 1 and %d", r.Sequence, uint64(MaxSequence))
	case r.AckedThrough >= r.Sequence:
		return fmt.Errorf("request %d cannot acknowledge its own response", r.Sequence)
	default:
		return nil
	}
}

func (c *OpenSession) check() error {
	if len(c.EnclosingOwners) > MaxOuters {
		return fmt.Errorf("session is nested in too many owners: %d (maximum %d)", len(c.EnclosingOwners), MaxOuters)
	}
	return cmp.Or(
		checkTTL(c.TTL, c.Grace),
		checkSome("secret", c.SecretHash != [32]byte{}),
		checkText("principal", c.Principal, MaxPrincipalBytes),
		c.client().check(),
	)
}

// checkTTL checks that the TTL is in range and that the grace period is safe for it.
func checkTTL(ttl, grace time.Duration) error {
	if err := checkSpan("TTL", ttl, MinTTL, MaxTTL); err != nil {
		return err
	}
	if grace < logtime.MinGrace(ttl) || grace >= ttl {
		return fmt.Errorf("invalid grace period %v: must be less than the TTL (%v) and at least %v to allow for clock drift",
			grace, ttl, logtime.MinGrace(ttl))
	}
	return nil
}

func (c *Acquire) check() error {
	switch {
	case c.Owner == 0:
		return errors.New("no owner was specified")
	case len(c.AdditionalLocks) >= MaxLocksAtOnce:
		return fmt.Errorf("too many locks in one request: %d (maximum %d)", len(c.AdditionalLocks)+1, MaxLocksAtOnce)
	case c.Priority > MaxPriority:
		return fmt.Errorf("invalid priority %d: must be between 0 and %d", c.Priority, MaxPriority)
	}
	if err := cmp.Or(checkWait(c.Wait), c.checkLocks(), c.Source.check()); err != nil {
		return err
	}
	if c.Hold != 0 {
		if err := checkSpan("hold", c.Hold, MinHold, MaxHold); err != nil {
			return err
		}
	}
	if err := checkSpan("delay", c.LockDelay, 0, MaxDelay); err != nil {
		return err
	}
	return c.checkHeader()
}

func (c *Acquire) checkLocks() error {
	if err := (&LockRequest{c.Path, c.Mode, c.Permits, c.TotalPermits}).check(); err != nil || len(c.AdditionalLocks) == 0 {
		return err
	}
	before := LockRequest{Path: c.Path, Mode: c.Mode}
	for i := range c.AdditionalLocks {
		w := &c.AdditionalLocks[i]
		switch err := w.check(); {
		case err != nil:
			return err
		case w.Path == before.Path:
			return errors.New(w.Path + " is listed twice: remove the duplicate")
		case w.Path < before.Path:
			return fmt.Errorf("%s is listed after %s: locks must be sorted by path", w.Path, before.Path)
		}
		before = *w
	}
	return nil
}

func (w *LockRequest) check() error {
	switch {
	case !w.Mode.Valid():
		return fmt.Errorf("unknown mode %d", uint8(w.Mode))
	case w.Mode != mode.Permit && (w.Permits != 0 || w.TotalPermits != 0):
		return errors.New("permits cannot be combined with a lock mode: omit the mode to use a semaphore")
	case w.Mode == mode.Permit && (w.Permits == 0 || w.Permits > w.TotalPermits || w.TotalPermits > MaxPermits):
		return fmt.Errorf("invalid permits %d/%d: must be between 1 and the semaphore size (at most %d)", w.Permits, w.TotalPermits, MaxPermits)
	default:
		return checkPath(w.Path)
	}
}

func (c *SetRules) check() error {
	switch {
	case c.Hierarchy > Unset:
		return fmt.Errorf("unknown hierarchy setting %d", uint8(c.Hierarchy))
	case c.Hierarchy == Unset && *c != SetRules{Request: c.Request, Path: c.Path, Hierarchy: Unset}:
		return errors.New("cannot remove and set rules in the same request: send two separate requests")
	case c.Policy != 0 && !c.Policy.Valid():
		return fmt.Errorf("unknown policy %d", uint8(c.Policy))
	case c.DeadlockScheme != 0 && !c.DeadlockScheme.Valid():
		return fmt.Errorf("unknown deadlock scheme %d", uint8(c.DeadlockScheme))
	case c.Hierarchy == 0 && c.Policy == 0 && c.DeadlockScheme == 0 && c.AgingStep == 0 && c.Seed == 0:
		return errors.New("no rule was specified: set at least one")
	}
	if c.AgingStep != 0 {
		if err := checkSpan("waiting step", c.AgingStep, MinStep, MaxStep); err != nil {
			return err
		}
	}
	if c.Path == everything {
		return c.checkHeader()
	}
	return cmp.Or(c.checkHeader(), checkPath(c.Path))
}

func checkWait(w Waiting) error {
	if w == NoWait || w == WaitForever {
		return nil
	}
	return checkSpan("wait", time.Duration(w), MinWait, MaxWait)
}

func (c *Convert) check() error {
	switch {
	case c.Owner == 0:
		return errors.New("no owner was specified")
	case !c.Mode.Valid() || c.Mode == mode.Permit:
		return fmt.Errorf("cannot convert to unknown mode %d", uint8(c.Mode))
	case c.Token == 0:
		return errors.New("no token was specified")
	}
	return cmp.Or(checkWait(c.Wait), c.checkHeader(), checkPath(c.Path))
}

func (c *Cancel) check() error {
	switch err := c.checkHeader(); {
	case err != nil:
		return err
	case c.TargetSequence == 0 || c.TargetSequence > MaxSequence:
		return fmt.Errorf("invalid target sequence number %d: must be between 1 and %d", c.TargetSequence, uint64(MaxSequence))
	case c.TargetSequence == c.Sequence:
		return errors.New("a request cannot cancel itself")
	default:
		return nil
	}
}
