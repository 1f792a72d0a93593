package model

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"lockstep/linearizability/history"
)

func isInvalidCommand(c *history.Command) bool {
	switch c.Kind { //nolint:exhaustive // session commands are handled below
	case history.CommandBecomeLeader:
		return c.Node == "" || len(c.Node) > maxNodeNameBytes || c.Term == 0
	case history.CommandRequireRoutes:
		return lacksFederationOrCluster(c)
	case history.CommandTick:
		return c.Term == 0
	case history.CommandRaiseClusterVersion:
		return c.Term == 0 || c.Version == 0
	case history.CommandUnresponsive:
		return c.Term == 0 || c.Session == 0 || c.HeartbeatAge < 1 || c.HeartbeatAge > maxTTL
	case history.CommandAlive, history.CommandExpireSession:
		return c.Term == 0 || c.Session == 0
	case history.CommandOpenSession:
		return hasInvalidTTL(c) || len(c.Principal) > maxPrincipalBytes || len(c.Label) > maxLabelBytes ||
			len(c.EnclosingOwners.Items()) > maxEnclosingOwners
	case history.CommandAcquireLease, history.CommandExtendLease, history.CommandReleaseLease, history.CommandChangeKeys:
		return isInvalidLeaseCommand(c)
	case history.CommandTakePermits:
		return isInvalidTakePermits(c)
	case history.CommandResetLimiter:
		return !isValidPath(c.Path) || c.PeriodMs == 0 || c.PeriodMs > uint64(tenYears.Milliseconds())
	case history.CommandStartRun, history.CommandFinishRun, history.CommandDeleteRun:
		return isInvalidRunCommand(c)
	}
	if c.Session == 0 || c.Sequence < 1 || c.Sequence > maxSequence || c.AckedThrough >= c.Sequence {
		return true
	}
	return sessionCommandSpecs[c.Kind].isInvalid != nil && sessionCommandSpecs[c.Kind].isInvalid(c)
}

func isInvalidAcquire(c *history.Command) bool {
	return c.Owner == 0 || !hasValidLocks(c) || c.Priority > maxPriority || !isValidWait(c.Wait) ||
		!isDurationBetween(c.Hold, minHoldLimit, maxHoldLimit) && c.Hold != 0 || !isDurationBetween(c.LockDelay, 0, maxLockDelay)
}

func isInvalidConvert(c *history.Command) bool {
	return isInvalidGrantRef(c) || !c.Mode.Valid() || c.Mode == history.Permit || !isValidWait(c.Wait)
}

func isInvalidSetValue(c *history.Command) bool {
	return !isValidPath(c.Path) || len(c.Data) > maxValueBytes || c.IfVersion != 0 && !c.CheckVersion ||
		c.Ephemeral && (c.Token == 0 || c.Data == "")
}

func isInvalidSetRules(c *history.Command) bool {
	setsOtherRules := c.Policy != 0 || c.DeadlockScheme != 0 || c.AgingStep != 0 || c.Seed != 0
	return c.Path != rootPath && !isValidPath(c.Path) || c.Hierarchy > history.SwitchUnset || c.Policy > history.Random ||
		c.DeadlockScheme > history.Ordered || c.AgingStep != 0 && !isDurationBetween(c.AgingStep, minPriorityStep, maxPriorityStep) ||
		c.Hierarchy == 0 && !setsOtherRules || c.Hierarchy == history.SwitchUnset && setsOtherRules
}

func isInvalidCancel(c *history.Command) bool {
	return c.TargetSequence < 1 || c.TargetSequence > maxSequence || c.TargetSequence == c.Sequence
}

func isInvalidGrantRef(c *history.Command) bool {
	return c.Owner == 0 || !isValidPath(c.Path) || c.Token == 0
}
func isInvalidRevoke(c *history.Command) bool       { return !isValidPath(c.Path) || c.Token == 0 }
func hasInvalidRange(c *history.Command) bool       { return !isValidRange(c.Range) }
func lacksRevocationNumber(c *history.Command) bool { return c.RevocationNumber == 0 }
func lacksDrainNumber(c *history.Command) bool      { return c.DrainNumber == 0 }
func isInvalidSetACL(c *history.Command) bool       { return !isValidACL(c.ACL) }

// hasValidLocks reports whether the requested locks are distinct, sorted by path and use valid modes.
func hasValidLocks(c *history.Command) bool {
	requested := append([]history.LockRequest{
		{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
	}, c.AdditionalLocks.Items()...)
	for i, req := range requested {
		validPermits := req.Permits > 0 && req.Permits <= req.TotalPermits && req.TotalPermits <= maxPermits
		switch {
		case !isValidPath(req.Path) || !req.Mode.Valid():
			return false
		case req.Mode == history.Permit && !validPermits, req.Mode != history.Permit && (req.Permits != 0 || req.TotalPermits != 0):
			return false
		case i > 0 && req.Path <= requested[i-1].Path:
			return false
		}
	}
	return len(requested) <= maxLocksPerRequest
}

func hasInvalidTTL(c *history.Command) bool {
	return !isDurationBetween(c.TTL, minTTL, maxTTL) || c.Grace < minGracePeriod(c.TTL) || c.Grace >= c.TTL
}

func isValidWait(wait time.Duration) bool {
	return wait == 0 || wait == -1 || isDurationBetween(wait, minWaitTimeout, maxWaitTimeout)
}

func isDurationBetween(d, low, high time.Duration) bool { return d >= low && d <= high }

// minGracePeriod returns the minimum grace period for clock drift r: 2r TTL / (1+r), rounded up.
func minGracePeriod(ttl time.Duration) time.Duration {
	return (ttl*2*maxClockDriftPercent + 100 + maxClockDriftPercent - 1) / (100 + maxClockDriftPercent)
}

func pathSegments(path string) []string { return strings.Split(path[1:], "/") }

func isValidPath(path string) bool {
	if len(path) > maxPathBytes || !strings.HasPrefix(path, "/") || !utf8.ValidString(path) {
		return false
	}
	if len(pathSegments(path)) > maxPathSegments {
		return false
	}
	return !slices.ContainsFunc(pathSegments(path), func(s string) bool {
		return s == "" || s == "." || s == ".." || strings.ContainsFunc(s, unicode.IsControl)
	})
}

// The model assumes that routing tables and cluster lists are well formed. Package routes tests their
// validation.

func lacksFederationOrCluster(c *history.Command) bool { return c.Federation == "" || c.Cluster == "" }

func lacksRouteTable(c *history.Command) bool { return c.Table.Routes == "" && !c.NewFederation }

func isInvalidSpreadNamespace(c *history.Command) bool {
	return c.Path == "/redis" || !isValidRange(history.Range{Prefix: c.Path, SlotCount: SlotsPerNamespace})
}

func isInvalidDrain(c *history.Command) bool {
	return !isValidRange(c.Range) || c.TargetCluster == "" || !isDurationBetween(c.Timeout, 0, maxDrainDuration)
}

func isInvalidCopyValues(c *history.Command) bool {
	values := c.Values.Items()
	for i, v := range values {
		if !isValidPath(v.Path) || i > 0 && recordKeyFromCopiedValue(v).compare(recordKeyFromCopiedValue(values[i-1])) <= 0 ||
			v.Run.State == history.RunRunning ||
			len(v.Data) > maxValueBytes || (v.Data == "") != (v.Version == 0) {
			return true
		}
	}
	return !isValidRange(c.Range) || len(values) > maxCopiedValues
}

func isValidRange(r history.Range) bool {
	return r == history.Range{Prefix: rootPath} ||
		isValidPath(r.Prefix) && namespaceOf(r.Prefix) == r.Prefix && rangeEndSlot(r) <= SlotsPerNamespace
}
