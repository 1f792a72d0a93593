package describe

import (
	"fmt"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
)

// MaxHolders is the maximum number of holders in a description.
const MaxHolders = 10

// LockDetails holds the information about a lock that is visible to the reader.
type LockDetails struct {
	// Explanation is the lock's state. It must include the session for each grant in Holders.
	Explanation  *lockstepv1.Explanation
	RelatedLocks engine.RelatedLocks
	// Holders lists up to MaxHolders grants. Grants on the lock itself come first, followed by grants on
	// its ancestors and descendants.
	Holders []*lockstepv1.Grant
	// LookupGrantDetails looks up a grant that appears in Holders or Explanation.
	LookupGrantDetails func(path string, token engine.Token) engine.GrantDetails
	// Principal is the principal that requested the description. Unless IsOperator is set, it can only see
	// the addresses of its own sessions.
	Principal  string
	IsOperator bool
}

// Lock describes a lock. Arguments in suggested commands are shell-quoted, but no other text is escaped.
func Lock(facts LockDetails) *lockstepv1.Description {
	x := facts.Explanation
	d := &lockDescriber{
		LockDetails: facts, lock: x.GetLock(), sessionsByID: map[uint64]*lockstepv1.SessionInfo{}, sessionCountByLabel: map[string]int{},
	}
	for _, s := range x.GetSessions() {
		d.sessionsByID[s.GetSession()] = s
		d.sessionCountByLabel[s.GetLabel()]++
	}
	out := &lockstepv1.Description{Summary: d.summarizeLock(), QueueOrder: describeQueueOrder(x.GetRules()), Advice: d.suggestCommands()}
	for _, g := range facts.Holders {
		h := d.newHolderDescriber(g)
		out.Holders = append(out.Holders, &lockstepv1.Description_Holder{
			Grant: g, Summary: h.summarySentence(), Outlook: h.describeReleaseLikelihood(),
			IfRevoked: h.describeRevokeEffect(), IfForced: h.describeForceRevokeEffect(),
			MayRevoke: h.MayRevoke, WaitsFor: h.WaitsFor,
		})
	}
	for i, w := range x.GetWaiters() {
		out.Requests = append(out.Requests, d.describeWaiter(i, w))
	}
	return out
}

type lockDescriber struct {
	LockDetails
	lock                *lockstepv1.Lock
	sessionsByID        map[uint64]*lockstepv1.SessionInfo
	sessionCountByLabel map[string]int
}

// sessionLabel returns a session's label, adding the session ID if the label is missing or ambiguous.
func (d *lockDescriber) sessionLabel(id uint64) string {
	label := d.sessionsByID[id].GetLabel()
	switch {
	case label == "":
		return d.formatSessionID(id)
	case d.sessionCountByLabel[label] > 1:
		return label + " (" + d.formatSessionID(id) + ")"
	default:
		return label
	}
}

// capitalizedSessionLabel is like sessionLabel, but capitalizes the result for the start of a sentence.
// Client-supplied labels are not capitalized.
func (d *lockDescriber) capitalizedSessionLabel(id uint64) string {
	if d.sessionsByID[id].GetLabel() == "" {
		return prose.Capitalize(d.formatSessionID(id))
	}
	return d.sessionLabel(id)
}

func (d *lockDescriber) formatSessionID(id uint64) string {
	if d.sessionsByID[id].GetIsLease() {
		return fmt.Sprintf("lease %d", id)
	}
	return fmt.Sprintf("session %d", id)
}

// formatAge formats the time elapsed since a log time, including outages during which log time was paused.
func (d *lockDescriber) formatAge(since uint64) string {
	now := d.lock.GetNowNs()
	return prose.FormatDuration(time.Duration(now-since) + max(0, d.clockOffset(now)-d.clockOffset(since)))
}

// clockOffset returns the offset from log time to wall clock time at t.
func (d *lockDescriber) clockOffset(t uint64) (offset time.Duration) {
	for i, m := range d.Explanation.GetReadInfo().GetClockMarks() {
		if i == 0 || m.GetLogTimeNs() < t {
			offset = time.Duration(m.GetWallTimeNs() - int64(m.GetLogTimeNs()))
		}
	}
	return offset
}

// formatTimeUntil formats a future log time, such as "in 5s".
func (d *lockDescriber) formatTimeUntil(t uint64) string {
	return formatRemainingTime(time.Duration(t - d.lock.GetNowNs()))
}

func formatRemainingTime(remaining time.Duration) string {
	if remaining <= 0 {
		return "now"
	}
	return "in " + prose.FormatDuration(remaining)
}

func enumCLIName(value fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(value.String(), prefix)), "_", "-")
}

type modeGetter interface {
	GetMode() lockstepv1.Mode
	GetPermits() uint32
}

func formatMode(m modeGetter) string {
	if m.GetMode() != lockstepv1.Mode_MODE_PERMIT {
		return enumCLIName(m.GetMode(), "MODE_")
	}
	if w, isWaiter := m.(*lockstepv1.Waiter); isWaiter {
		return fmt.Sprintf("%d of %d permits", w.GetPermits(), w.GetTotalPermits())
	}
	return prose.Pluralize(m.GetPermits(), "permit")
}

// nonExclusiveModeSuffix returns the mode in parentheses, unless it is exclusive.
func nonExclusiveModeSuffix(m modeGetter) string {
	return prose.TextIf(m.GetMode() != lockstepv1.Mode_MODE_EXCLUSIVE, " ("+formatMode(m)+")")
}
