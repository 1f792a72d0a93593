package model

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"lockstep/linearizability/history"
)

// invalid reports whether a command is malformed.
func invalid(c *history.Command) bool {
	switch c.Kind { //nolint:exhaustive // session commands are handled below
	case history.CommandBecomeLeader:
		return c.Node == "" || len(c.Node) > maxNodeBytes || c.Term == 0
	case history.CommandRequireRoutes:
		return invalidNames(c)
	case history.CommandTick:
		return c.Term == 0
	case history.CommandRaiseClusterVersion:
		return c.Term == 0 || c.Version == 0
	case history.CommandUnresponsive:
		return c.Term == 0 || c.Session == 0 || c.HeartbeatAge < 1 || c.HeartbeatAge > maxTTL
	case history.CommandAlive, history.CommandExpireSession:
		return c.Term == 0 || c.Session == 0
	case history.CommandOpenSession:
		return invalidTTL(c) || len(c.Principal) > maxPrincipalBytes || len(c.Label) > maxLabelBytes || len(c.EnclosingOwners.Items()) > maxOuters
	case history.CommandAcquireLease, history.CommandExtendLease, history.CommandReleaseLease, history.CommandChangeKeys:
		return invalidLease(c)
	case history.CommandTakePermits:
		return invalidTake(c)
	case history.CommandResetLimiter:
		return !validPath(c.Path) || c.PeriodMs == 0 || c.PeriodMs > uint64(tenYears.Milliseconds())
	case history.CommandStartRun, history.CommandFinishRun, history.CommandDeleteRun:
		return invalidRun(c)
	}
	if c.Session == 0 || c.Sequence < 1 || c.Sequence > maxSequence || c.AckedThrough >= c.Sequence {
		return true
	}
	return requests[c.Kind].invalid != nil && requests[c.Kind].invalid(c)
}

func invalidAcquire(c *history.Command) bool {
	return c.Owner == 0 || !validLocks(c) || c.Priority > maxPriority || !validWait(c.Wait) ||
		!within(c.Hold, minHold, maxHold) && c.Hold != 0 || !within(c.LockDelay, 0, maxDelay)
}

func invalidConvert(c *history.Command) bool {
	return namesNoGrant(c) || !c.Mode.Valid() || c.Mode == history.Permit || !validWait(c.Wait)
}

func invalidValue(c *history.Command) bool {
	return !validPath(c.Path) || len(c.Data) > maxValueBytes || c.IfVersion != 0 && !c.CheckVersion ||
		c.Ephemeral && (c.Token == 0 || c.Data == "")
}

func invalidRules(c *history.Command) bool {
	others := c.Policy != 0 || c.DeadlockScheme != 0 || c.AgingStep != 0 || c.Seed != 0
	return c.Path != everything && !validPath(c.Path) || c.Hierarchy > history.SwitchUnset || c.Policy > history.Random ||
		c.DeadlockScheme > history.Ordered || c.AgingStep != 0 && !within(c.AgingStep, minStep, maxStep) ||
		c.Hierarchy == 0 && !others || c.Hierarchy == history.SwitchUnset && others
}

func invalidCancel(c *history.Command) bool {
	return c.TargetSequence < 1 || c.TargetSequence > maxSequence || c.TargetSequence == c.Sequence
}

func namesNoGrant(c *history.Command) bool  { return c.Owner == 0 || !validPath(c.Path) || c.Token == 0 }
func invalidRevoke(c *history.Command) bool { return !validPath(c.Path) || c.Token == 0 }
func invalidRange(c *history.Command) bool  { return !validRange(c.Range) }
func invalidNumber(c *history.Command) bool { return c.RevocationNumber == 0 }
func invalidACL(c *history.Command) bool    { return !validACL(c.ACL) }

// validLocks reports whether the requested locks are distinct, sorted by path and use valid modes.
func validLocks(c *history.Command) bool {
	requested := append([]history.LockRequest{
		{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
	}, c.AdditionalLocks.Items()...)
	for i, w := range requested {
		counting := w.Permits > 0 && w.Permits <= w.TotalPermits && w.TotalPermits <= maxPermits
		switch {
		case !validPath(w.Path) || !w.Mode.Valid():
			return false
		case w.Mode == history.Permit && !counting, w.Mode != history.Permit && (w.Permits != 0 || w.TotalPermits != 0):
			return false
		case i > 0 && w.Path <= requested[i-1].Path:
			return false
		}
	}
	return len(requested) <= maxLocksAtOnce
}

func invalidTTL(c *history.Command) bool {
	return !within(c.TTL, minTTL, maxTTL) || c.Grace < minGrace(c.TTL) || c.Grace >= c.TTL
}

func validWait(wait time.Duration) bool {
	return wait == 0 || wait == -1 || within(wait, minWait, maxWait)
}

func within(d, low, high time.Duration) bool { return d >= low && d <= high }

// minGrace returns the minimum grace period for clock drift r: 2r TTL / (1+r), rounded up.
func minGrace(ttl time.Duration) time.Duration {
	return (ttl*2*ratePercent + 100 + ratePercent - 1) / (100 + ratePercent)
}

func segments(path string) []string { return strings.Split(path[1:], "/") }

func validPath(path string) bool {
	if len(path) > maxPathBytes || !strings.HasPrefix(path, "/") || !utf8.ValidString(path) {
		return false
	}
	if len(segments(path)) > maxPathSegments {
		return false
	}
	return !slices.ContainsFunc(segments(path), func(s string) bool {
		return s == "" || s == "." || s == ".." || strings.ContainsFunc(s, unicode.IsControl)
	})
}

// The model assumes that routing tables and cluster lists are well formed. Package routes tests their
// validation.

func invalidNames(c *history.Command) bool { return c.Federation == "" || c.Cluster == "" }
func lacksRoutes(c *history.Command) bool  { return c.Table.Routes == "" && !c.NewFederation }

func invalidSpread(c *history.Command) bool {
	return c.Path == "/redis" || !validRange(history.Range{Prefix: c.Path, SlotCount: Slots})
}

func invalidDrain(c *history.Command) bool {
	return !validRange(c.Range) || c.TargetCluster == "" || !within(c.Timeout, 0, maxDrain)
}

func invalidCopy(c *history.Command) bool {
	values := c.Values.Items()
	for i, v := range values {
		if !validPath(v.Path) || i > 0 && copyKey(v).compare(copyKey(values[i-1])) <= 0 || v.Run.State == history.RunRunning ||
			len(v.Data) > maxValueBytes || (v.Data == "") != (v.Version == 0) {
			return true
		}
	}
	return !validRange(c.Range) || len(values) > maxCopiedValues
}

func validRange(r history.Range) bool {
	return r == history.Range{Prefix: everything} || validPath(r.Prefix) && namespaceOf(r.Prefix) == r.Prefix && slotAfter(r) <= Slots
}
