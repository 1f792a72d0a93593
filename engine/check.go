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

func (l *BecomeLeader) validate() error {
	if EpochOf(l.Token) >= MaxEpoch {
		return errors.New("the first token is too high")
	}
	return cmp.Or(checkText("node", l.Node, MaxNodeNameBytes), checkRequiredField("node", len(l.Node) > 0),
		checkRequiredField("term", l.Term > 0))
}

func (u *Unresponsive) validate() error {
	return cmp.Or(checkLeaderCommand(u.Term, u.Session), checkDuration("observed silence", u.HeartbeatAge, 1, MaxTTL))
}

func (r *Release) validate() error {
	return cmp.Or(r.checkHeader(), checkRequiredField("owner", r.Owner > 0), checkRequiredField("token", r.Token > 0), checkPath(r.Path))
}

func (r *Revoke) validate() error {
	return cmp.Or(r.checkHeader(), checkRequiredField("token", r.Token > 0), checkPath(r.Path), checkText("reason", r.Reason, MaxReasonBytes))
}

func (r *AckRevocation) validate() error {
	return cmp.Or(r.checkHeader(), checkRequiredField("revocation number", r.RevocationNumber > 0))
}

func (c *RaiseClusterVersion) validate() error {
	return cmp.Or(checkRequiredField("term", c.Term > 0), checkRequiredField("version", c.Version > 0))
}

func (t *Tick) validate() error          { return checkRequiredField("term", t.Term > 0) }
func (s *EndSession) validate() error    { return s.checkHeader() }
func (a *Alive) validate() error         { return checkLeaderCommand(a.Term, a.Session) }
func (s *ExpireSession) validate() error { return checkLeaderCommand(s.Term, s.Session) }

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

func (s *OpenSession) validate() error {
	if len(s.EnclosingOwners) > MaxEnclosingOwners {
		return fmt.Errorf("session is nested in too many owners: %d (maximum %d)", len(s.EnclosingOwners), MaxEnclosingOwners)
	}
	return cmp.Or(
		checkTTL(s.TTL, s.Grace),
		checkRequiredField("secret", s.SecretHash != [32]byte{}),
		checkText("principal", s.Principal, MaxPrincipalBytes),
		s.client().validate(),
	)
}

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

func (cmd *Acquire) validate() error {
	switch {
	case cmd.Owner == 0:
		return errors.New("no owner was specified")
	case len(cmd.AdditionalLocks) >= MaxLocksPerRequest:
		return fmt.Errorf("too many locks in one request: %d (maximum %d)", len(cmd.AdditionalLocks)+1, MaxLocksPerRequest)
	case cmd.Priority > MaxPriority:
		return fmt.Errorf("invalid priority %d: must be between 0 and %d", cmd.Priority, MaxPriority)
	}
	if err := cmp.Or(checkWaitTimeout(cmd.Wait), cmd.checkLocks(), cmd.Source.validate()); err != nil {
		return err
	}
	if cmd.Hold != 0 {
		if err := checkDuration("hold", cmd.Hold, MinHold, MaxHold); err != nil {
			return err
		}
	}
	if err := checkDuration("delay", cmd.LockDelay, 0, MaxLockDelay); err != nil {
		return err
	}
	return cmd.checkHeader()
}

func (cmd *Acquire) checkLocks() error {
	if err := (&LockRequest{cmd.Path, cmd.Mode, cmd.Permits, cmd.TotalPermits}).validate(); err != nil || len(cmd.AdditionalLocks) == 0 {
		return err
	}
	before := LockRequest{Path: cmd.Path, Mode: cmd.Mode}
	for i := range cmd.AdditionalLocks {
		w := &cmd.AdditionalLocks[i]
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

func (r *LockRequest) validate() error {
	switch {
	case !r.Mode.Valid():
		return fmt.Errorf("unknown mode %d", uint8(r.Mode))
	case r.Mode != mode.Permit && (r.Permits != 0 || r.TotalPermits != 0):
		return errors.New("permits cannot be combined with a lock mode: omit the mode to use a semaphore")
	case r.Mode == mode.Permit && (r.Permits == 0 || r.Permits > r.TotalPermits || r.TotalPermits > MaxPermits):
		return fmt.Errorf("invalid permits %d/%d: must be between 1 and the semaphore size (at most %d)", r.Permits, r.TotalPermits, MaxPermits)
	default:
		return checkPath(r.Path)
	}
}

func (s *SetRules) validate() error {
	switch {
	case s.Hierarchy > SwitchUnset:
		return fmt.Errorf("unknown hierarchy setting %d", uint8(s.Hierarchy))
	case s.Hierarchy == SwitchUnset && *s != SetRules{Request: s.Request, Path: s.Path, Hierarchy: SwitchUnset}:
		return errors.New("cannot remove and set rules in the same request: send two separate requests")
	case s.Policy != 0 && !s.Policy.Valid():
		return fmt.Errorf("unknown policy %d", uint8(s.Policy))
	case s.DeadlockScheme != 0 && !s.DeadlockScheme.Valid():
		return fmt.Errorf("unknown deadlock scheme %d", uint8(s.DeadlockScheme))
	case s.Hierarchy == 0 && s.Policy == 0 && s.DeadlockScheme == 0 && s.AgingStep == 0 && s.Seed == 0:
		return errors.New("no rule was specified: set at least one")
	}
	if s.AgingStep != 0 {
		if err := checkDuration("waiting step", s.AgingStep, MinAgingStep, MaxAgingStep); err != nil {
			return err
		}
	}
	if s.Path == rootPath {
		return s.checkHeader()
	}
	return cmp.Or(s.checkHeader(), checkPath(s.Path))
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
