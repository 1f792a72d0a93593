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

// ValidateCommand validates cmd independently of the engine state and returns a rejection if it is invalid.
// Nodes call it before proposing a command, and Apply calls it again because it cannot trust the log
// contents.
func ValidateCommand(cmd Command) *Rejected {
	if err := cmd.validate(); err != nil {
		return &Rejected{Reason: ReasonInvalid, Detail: err.Error()}
	}
	return nil
}

func (c *BecomeLeader) validate() error {
	if EpochOf(c.Token) >= MaxEpoch {
		return errors.New("the first token is too high")
	}
	return cmp.Or(checkText("node", c.Node, MaxNodeNameBytes), checkRequiredField("node", len(c.Node) > 0), checkRequiredField("term", c.Term > 0))
}

func (c *Unresponsive) validate() error {
	return cmp.Or(checkLeaderCommand(c.Term, c.Session), checkDuration("observed silence", c.HeartbeatAge, 1, MaxTTL))
}

func (c *Release) validate() error {
	return cmp.Or(c.checkHeader(), checkRequiredField("owner", c.Owner > 0), checkRequiredField("token", c.Token > 0), checkPath(c.Path))
}

func (c *Revoke) validate() error {
	return cmp.Or(c.checkHeader(), checkRequiredField("token", c.Token > 0), checkPath(c.Path), checkText("reason", c.Reason, MaxReasonBytes))
}

func (c *AckRevocation) validate() error {
	return cmp.Or(c.checkHeader(), checkRequiredField("revocation number", c.RevocationNumber > 0))
}

func (c *RaiseClusterVersion) validate() error {
	return cmp.Or(checkRequiredField("term", c.Term > 0), checkRequiredField("version", c.Version > 0))
}

func (c *Tick) validate() error          { return checkRequiredField("term", c.Term > 0) }
func (c *EndSession) validate() error    { return c.checkHeader() }
func (c *Alive) validate() error         { return checkLeaderCommand(c.Term, c.Session) }
func (c *ExpireSession) validate() error { return checkLeaderCommand(c.Term, c.Session) }

// checkLeaderCommand validates a leader-generated command that targets a session.
func checkLeaderCommand(term uint64, s SessionID) error {
	return cmp.Or(checkRequiredField("term", term > 0), checkRequiredField("session", s > 0))
}

func checkRequiredField(name string, ok bool) error {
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

func checkDuration(name string, d, low, high time.Duration) error {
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

func (c *OpenSession) validate() error {
	if len(c.EnclosingOwners) > MaxEnclosingOwners {
		return fmt.Errorf("session is nested in too many owners: %d (maximum %d)", len(c.EnclosingOwners), MaxEnclosingOwners)
	}
	return cmp.Or(
		checkTTL(c.TTL, c.Grace),
		checkRequiredField("secret", c.SecretHash != [32]byte{}),
		checkText("principal", c.Principal, MaxPrincipalBytes),
		c.client().validate(),
	)
}

// checkTTL checks that the TTL is in range and that the grace period is safe for it.
func checkTTL(ttl, grace time.Duration) error {
	if err := checkDuration("TTL", ttl, MinTTL, MaxTTL); err != nil {
		return err
	}
	if grace < logtime.MinGrace(ttl) || grace >= ttl {
		return fmt.Errorf("invalid grace period %v: must be less than the TTL (%v) and at least %v to allow for clock drift",
			grace, ttl, logtime.MinGrace(ttl))
	}
	return nil
}

func (c *Acquire) validate() error {
	switch {
	case c.Owner == 0:
		return errors.New("no owner was specified")
	case len(c.AdditionalLocks) >= MaxLocksPerRequest:
		return fmt.Errorf("too many locks in one request: %d (maximum %d)", len(c.AdditionalLocks)+1, MaxLocksPerRequest)
	case c.Priority > MaxPriority:
		return fmt.Errorf("invalid priority %d: must be between 0 and %d", c.Priority, MaxPriority)
	}
	if err := cmp.Or(checkWaitTimeout(c.Wait), c.checkLocks(), c.Source.validate()); err != nil {
		return err
	}
	if c.Hold != 0 {
		if err := checkDuration("hold", c.Hold, MinHold, MaxHold); err != nil {
			return err
		}
	}
	if err := checkDuration("delay", c.LockDelay, 0, MaxLockDelay); err != nil {
		return err
	}
	return c.checkHeader()
}

func (c *Acquire) checkLocks() error {
	if err := (&LockRequest{c.Path, c.Mode, c.Permits, c.TotalPermits}).validate(); err != nil || len(c.AdditionalLocks) == 0 {
		return err
	}
	before := LockRequest{Path: c.Path, Mode: c.Mode}
	for i := range c.AdditionalLocks {
		w := &c.AdditionalLocks[i]
		switch err := w.validate(); {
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

func (w *LockRequest) validate() error {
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

func (c *SetRules) validate() error {
	switch {
	case c.Hierarchy > SwitchUnset:
		return fmt.Errorf("unknown hierarchy setting %d", uint8(c.Hierarchy))
	case c.Hierarchy == SwitchUnset && *c != SetRules{Request: c.Request, Path: c.Path, Hierarchy: SwitchUnset}:
		return errors.New("cannot remove and set rules in the same request: send two separate requests")
	case c.Policy != 0 && !c.Policy.Valid():
		return fmt.Errorf("unknown policy %d", uint8(c.Policy))
	case c.DeadlockScheme != 0 && !c.DeadlockScheme.Valid():
		return fmt.Errorf("unknown deadlock scheme %d", uint8(c.DeadlockScheme))
	case c.Hierarchy == 0 && c.Policy == 0 && c.DeadlockScheme == 0 && c.AgingStep == 0 && c.Seed == 0:
		return errors.New("no rule was specified: set at least one")
	}
	if c.AgingStep != 0 {
		if err := checkDuration("waiting step", c.AgingStep, MinAgingStep, MaxAgingStep); err != nil {
			return err
		}
	}
	if c.Path == rootPath {
		return c.checkHeader()
	}
	return cmp.Or(c.checkHeader(), checkPath(c.Path))
}

func checkWaitTimeout(w WaitTimeout) error {
	if w == NoWait || w == WaitForever {
		return nil
	}
	return checkDuration("wait", time.Duration(w), MinWait, MaxWait)
}

func (c *Convert) validate() error {
	switch {
	case c.Owner == 0:
		return errors.New("no owner was specified")
	case !c.Mode.Valid() || c.Mode == mode.Permit:
		return fmt.Errorf("cannot convert to unknown mode %d", uint8(c.Mode))
	case c.Token == 0:
		return errors.New("no token was specified")
	}
	return cmp.Or(checkWaitTimeout(c.Wait), c.checkHeader(), checkPath(c.Path))
}

func (c *Cancel) validate() error {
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
