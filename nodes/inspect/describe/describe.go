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

// Facts holds the information about a lock that is visible to the reader.
type Facts struct {
	// Explanation is the lock's state. It must include the session for each grant in Holders.
	Explanation *lockstepv1.Explanation
	Neighbors   engine.Neighbors
	// Holders lists up to MaxHolders grants. Grants on the lock itself come first, followed by grants on
	// its ancestors and descendants.
	Holders []*lockstepv1.Grant
	// Details looks up a grant that appears in Holders or Explanation.
	Details func(path string, token engine.Token) engine.GrantDetails
	// Principal is the principal that requested the description. Unless Operator is set, it can only see
	// the addresses of its own sessions.
	Principal string
	Operator  bool
}

// Lock describes a lock. Arguments in suggested commands are shell-quoted, but no other text is escaped.
func Lock(facts Facts) *lockstepv1.Description {
	x := facts.Explanation
	d := &describer{Facts: facts, lock: x.GetLock(), sessions: map[uint64]*lockstepv1.SessionInfo{}, labels: map[string]int{}}
	for _, s := range x.GetSessions() {
		d.sessions[s.GetSession()] = s
		d.labels[s.GetLabel()]++
	}
	out := &lockstepv1.Description{Summary: d.summary(), QueueOrder: order(x.GetRules()), Advice: d.advice()}
	for _, g := range facts.Holders {
		h := d.holder(g)
		out.Holders = append(out.Holders, &lockstepv1.Description_Holder{
			Grant: g, Summary: h.description(), Outlook: h.outlook(), IfRevoked: h.ifRevoked(), IfForced: h.ifForced(),
			MayRevoke: h.MayRevoke, WaitsFor: h.WaitsFor,
		})
	}
	for i, w := range x.GetWaiters() {
		out.Requests = append(out.Requests, d.request(i, w))
	}
	return out
}

type describer struct {
	Facts
	lock     *lockstepv1.Lock
	sessions map[uint64]*lockstepv1.SessionInfo
	// labels counts the sessions with each label.
	labels map[string]int
}

// sessionLabel returns a session's label, adding the session ID if the label is missing or ambiguous.
func (d *describer) sessionLabel(id uint64) string {
	label := d.sessions[id].GetLabel()
	switch {
	case label == "":
		return d.numbered(id)
	case d.labels[label] > 1:
		return label + " (" + d.numbered(id) + ")"
	default:
		return label
	}
}

// subject is like sessionLabel, but capitalizes the result for the start of a sentence.
// Client-supplied labels are not capitalized.
func (d *describer) subject(id uint64) string {
	if d.sessions[id].GetLabel() == "" {
		return prose.Capitalize(d.numbered(id))
	}
	return d.sessionLabel(id)
}

func (d *describer) numbered(id uint64) string {
	if d.sessions[id].GetIsLease() {
		return fmt.Sprintf("lease %d", id)
	}
	return fmt.Sprintf("session %d", id)
}

// ago formats the time elapsed since a log time, including outages during which log time was paused.
func (d *describer) ago(since uint64) string {
	now := d.lock.GetNowNs()
	return prose.Duration(time.Duration(now-since) + max(0, d.clockOffset(now)-d.clockOffset(since)))
}

// clockOffset returns the offset from log time to wall clock time at t.
func (d *describer) clockOffset(t uint64) (offset time.Duration) {
	for i, m := range d.Explanation.GetReadInfo().GetClockMarks() {
		if i == 0 || m.GetLogTimeNs() < t {
			offset = time.Duration(m.GetWallTimeNs() - int64(m.GetLogTimeNs()))
		}
	}
	return offset
}

// until formats a future log time, such as "in 5s".
func (d *describer) until(t uint64) string { return in(time.Duration(t - d.lock.GetNowNs())) }

func in(remaining time.Duration) string {
	if remaining <= 0 {
		return "now"
	}
	return "in " + prose.Duration(remaining)
}

// word returns the CLI spelling of an enum value.
func word(value fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(value.String(), prefix)), "_", "-")
}

// modeGetter is implemented by grants, requests and lock delays.
type modeGetter interface {
	GetMode() lockstepv1.Mode
	GetPermits() uint32
}

func modeOf(m modeGetter) string {
	if m.GetMode() != lockstepv1.Mode_MODE_PERMIT {
		return word(m.GetMode(), "MODE_")
	}
	if w, waits := m.(*lockstepv1.Waiter); waits {
		return fmt.Sprintf("%d of %d permits", w.GetPermits(), w.GetTotalPermits())
	}
	return prose.Count(m.GetPermits(), "permit")
}

// unusualMode returns the mode in parentheses, unless it is exclusive.
func unusualMode(m modeGetter) string {
	return prose.If(m.GetMode() != lockstepv1.Mode_MODE_EXCLUSIVE, " ("+modeOf(m)+")")
}
