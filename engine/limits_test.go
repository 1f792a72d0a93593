package engine

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
)

// engineFixture is a test fixture with a leader and two sessions.
type engineFixture struct {
	*testing.T
	*Engine
	lastSequences map[SessionID]uint64
}

func newEngineFixture(t *testing.T, change func(*Limits)) *engineFixture {
	t.Helper()
	limits := DefaultLimits()
	if change != nil {
		change(&limits)
	}
	tr := &engineFixture{t, New(Config{Epoch: 1, Limits: limits}), map[SessionID]uint64{}}
	tr.apply(&BecomeLeader{Node: "n1", Term: 1})
	tr.apply(newOpenCommand(1))
	tr.apply(newOpenCommand(2))
	return tr
}

func newOpenCommand(n byte) *OpenSession {
	return &OpenSession{SecretHash: [32]byte{n}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "p"}
}

func (f *engineFixture) applyAt(now time.Duration, c Command) Result {
	f.Helper()
	out := f.Apply(Entry{Index: f.Index() + 1, Term: 1, Batch: Batch{Time: LogTime(now), Commands: []Command{c}}})
	require.NoError(f, f.CheckInvariants())
	return out.Results[0]
}

func (f *engineFixture) apply(c Command) Result {
	f.Helper()
	return f.applyAt(0, c)
}

func (f *engineFixture) nextHeader(id SessionID) Request {
	f.lastSequences[id]++
	q := f.lastSequences[id]
	return Request{Session: id, Sequence: q, AckedThrough: q - 1}
}

func (f *engineFixture) requireLimitRejection(limit string, r Result) {
	f.Helper()
	rejected, ok := r.(*Rejected)
	require.True(f, ok, "%v", r)
	assert.Equal(f, ReasonResourceExhausted, rejected.Reason)
	assert.Equal(f, limit, rejected.Limit)
	assert.Equal(f, DefaultRetryAfter, rejected.RetryAfter)
	assert.Contains(f, rejected.Detail, limit)
	if limit != limitLeaseWork {
		assert.Regexp(f, `has been reached \(.*\d.*\): `, rejected.Detail)
	}
}

func (f *engineFixture) requireInvalid(what string, r Result) {
	f.Helper()
	rejected, ok := r.(*Rejected)
	require.True(f, ok, "%v", r)
	assert.Equal(f, ReasonInvalid, rejected.Reason)
	assert.Contains(f, rejected.Detail, what)
}

func (f *engineFixture) requireAccepted(r Result) {
	f.Helper()
	_, rejected := r.(*Rejected)
	require.False(f, rejected, "%v", r)
}

func TestLimitSessions(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Sessions = 2 })
	tr.requireLimitRejection("sessions", tr.apply(newOpenCommand(3)))
	tr.requireAccepted(tr.apply(newOpenCommand(2))) // a retry needs no free capacity
}

func TestLimitLocks(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Locks = 1 })
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Shared}))
	tr.requireLimitRejection("locks", tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/b", Mode: Shared}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/a", Mode: Shared}))
}

func TestLimitRequestsPerLock(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.RequestsPerLock = 2 })
	tr.requireAccepted(tr.apply(&Acquire{
		Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Shared, Hold: time.Second, LockDelay: time.Hour,
	}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 2, Path: "/a", Mode: Shared}))
	tr.requireLimitRejection("requests per lock", tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/a", Mode: Shared}))
	tr.requireLimitRejection("requests per lock",
		tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	// The expired grant is replaced by a lock delay, which still counts toward the limit.
	tr.requireLimitRejection("requests per lock",
		tr.applyAt(time.Second, &Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/a", Mode: Shared}))
}

func TestLimitValuesOnHierarchyChange(t *testing.T) {
	c := newWorstCaseState(t, worstCaseStates["a value on every lock"], MaxValuesOnHierarchyChange)
	c.mustApply(&Release{Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path, Token: c.blockingGrant.Token})
	set := func() Result {
		return c.applyCommand(&SetRules{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath, Hierarchy: SwitchOff}).Results[0]
	}
	c.mustApply(&SetValue{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath + "/more", Data: "value"})
	require.Equal(t, limitHierarchyChangeValues, set().(*Rejected).Limit)
	c.mustApply(&SetValue{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath + "/more"})
	require.IsType(t, &Done{}, set())
}

// Grants that exceed one entry's budget are completed by later entries, without being overtaken.
func TestLimitWorkPerEntry(t *testing.T) {
	const n = WorkPerEntry / 2
	c := newWorstCaseState(t, worstCaseStates["readers wait for one lock"], n)
	c.mustApply(&Release{Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path, Token: c.blockingGrant.Token})
	granted := int(c.e.Counts().Grants)
	require.Less(t, granted, n)
	twin := (&randomLockWorkload{t: t}).restoreCopy(c.e.View()).e // a restored replica must behave identically
	writer := &Acquire{Request: c.nextHeader(secondSessionIndex), Owner: 1, Path: c.hotPath, Mode: Exclusive, Wait: WaitForever}
	for next := Command(writer); next != nil; next = c.followUpTick() {
		c.applyCommand(next)
		twin.Apply(Entry{Index: c.e.Index(), Term: 1, Batch: Batch{Time: c.now, Commands: []Command{next}}})
		require.Equal(t, c.e.Digest(), twin.Digest())
		require.Greater(t, int(c.e.Counts().Grants), granted)
		granted = int(c.e.Counts().Grants)
	}
	require.Equal(t, n, granted)
	require.EqualValues(t, 1, c.e.Counts().Waiters)
}

func TestLimitGrantsPerSession(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.LocksPerSession = 2 })
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/b", Mode: Exclusive}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 2, Path: "/b", Mode: Exclusive, Wait: WaitForever}))
	tr.requireLimitRejection("locks held per session", tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/c", Mode: Exclusive}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive})) // re-enters the same lock
}

func TestLimitWaitsPerSession(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.WaitsPerSession = 1 })
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/a", Mode: Exclusive, Wait: WaitTimeout(time.Second)}))
	tr.requireLimitRejection("waits per session",
		tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	tr.requireAccepted(tr.applyAt(time.Second, &Tick{Term: 1}))
	tr.requireLimitRejection("waits per session",
		tr.apply(&Acquire{Request: tr.nextHeader(2), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	seen := tr.nextHeader(2)
	seen.EventsSeenThrough = Position{Index: tr.Index()}
	tr.requireAccepted(tr.apply(&Acquire{Request: seen, Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
}

func TestHotLockCannotUseAllSessionWaits(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.WaitsPerSession = 16 })
	wait := func(path string, and ...LockRequest) Result {
		r := tr.nextHeader(2)
		return tr.apply(&Acquire{Request: r, Owner: OwnerID(r.Sequence), Path: path, Mode: Exclusive, AdditionalLocks: and, Wait: WaitForever})
	}
	for i, path := range []string{"/b", "/c", "/d"} {
		tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: path, Mode: Exclusive}))
		for range 8 >> i {
			require.IsType(t, &Queued{}, wait(path))
		}
		tr.requireLimitRejection(limitSessionWaitsPerLock, wait(path))
		tr.requireLimitRejection(limitSessionWaitsPerLock, wait("/a", LockRequest{Path: path, Mode: Exclusive}))
	}
}

func TestLimitDuePerEntry(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.DeadlinesPerEntry = 3 })
	for i := range 7 {
		tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: OwnerID(i + 1), Path: "/a", Mode: Shared, Hold: time.Second}))
	}
	for _, left := range []uint64{4, 1, 0} {
		tr.requireAccepted(tr.applyAt(2*time.Second, &Tick{Term: 1}))
		assert.Equal(t, left, tr.Counts().Grants)
	}
}

func TestLimitFreedPerEntry(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.CleanupsPerEntry = 3 })
	for i := range 7 {
		tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: OwnerID(i + 1), Path: "/a", Mode: Shared}))
	}
	tr.requireAccepted(tr.apply(&ExpireSession{Term: 1, Session: 1}))
	for _, left := range []uint64{4, 1, 0} {
		assert.Equal(t, left, tr.Counts().Grants)
		tr.requireAccepted(tr.apply(&Tick{Term: 1}))
	}
	assert.EqualValues(t, 1, tr.Counts().Sessions)
}

func TestLimitHoldCount(t *testing.T) {
	tr := newEngineFixture(t, nil)
	for range MaxHoldCount {
		tr.Apply(Entry{Index: tr.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{
			&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive},
		}}})
	}
	tr.requireLimitRejection("acquisitions per grant", tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	g, _ := tr.FindGrant("/a", 1, 1)
	assert.EqualValues(t, MaxHoldCount, g.HoldCount)
}

func TestLimitValues(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.ValueBytes, l.Locks = 10, 2 })
	set := func(path, data string) Result {
		return tr.apply(&SetValue{Request: tr.nextHeader(1), Path: path, Data: data})
	}
	tr.requireAccepted(set("/a", "12345678"))
	tr.requireLimitRejection("bytes of values", set("/b", "123"))
	tr.requireAccepted(set("/b", "1"))
	tr.requireLimitRejection("bytes of values", set("/b", "123"))
	tr.requireLimitRejection("locks", set("/c", "1"))
	tr.requireAccepted(set("/a", ""))
	tr.requireAccepted(set("/c", "12345"))
}

func TestResponseWindow(t *testing.T) {
	tr := newEngineFixture(t, nil)
	release := func(q, acked uint64) Result {
		return tr.apply(&Release{Request: Request{Session: 1, Sequence: q, AckedThrough: acked}, Owner: 1, Path: "/a", Token: 1})
	}
	for q := range uint64(ResponseWindow) {
		assert.Equal(t, ReasonNotHolder, release(ResponseWindow-q, 0).(*Rejected).Reason)
	}
	s, _ := cow.Get(&tr.sessions, 1)
	assert.Len(t, s.cachedResponses, ResponseWindow)
	assert.Equal(t, ReasonSequenceTooHigh, release(ResponseWindow+1, 0).(*Rejected).Reason)
	assert.Equal(t, ReasonNotHolder, release(ResponseWindow+1, 1).(*Rejected).Reason)
	assert.Equal(t, ReasonSequenceTooHigh, tr.apply(&Cancel{
		Request: Request{Session: 1, Sequence: ResponseWindow + 2, AckedThrough: 2}, TargetSequence: ResponseWindow + 3,
	}).(*Rejected).Reason)
	s, _ = cow.Get(&tr.sessions, 1)
	assert.Len(t, s.cachedResponses, ResponseWindow)
}

// Each field is tested at its limit and just past it.
func TestCommandLimits(t *testing.T) {
	r := Request{Session: 1, Sequence: 1}
	acquire := func(change func(*Acquire)) Command {
		c := &Acquire{Request: r, Owner: 1, Path: "/a", Mode: Exclusive}
		change(c)
		return c
	}
	set := func(change func(*SetValue)) Command {
		c := &SetValue{Request: r, Path: "/a", Data: "v"}
		change(c)
		return c
	}
	open := func(change func(*OpenSession)) Command {
		c := newOpenCommand(9)
		change(c)
		return c
	}
	for _, c := range []struct {
		name string
		c    Command
		want string
	}{
		{"shortest TTL", open(func(c *OpenSession) { c.TTL, c.Grace = MinTTL, time.Second }), ""},
		{"longest TTL", open(func(c *OpenSession) { c.TTL, c.Grace = MaxTTL, time.Hour }), ""},
		{"too short a TTL", open(func(c *OpenSession) { c.TTL, c.Grace = MinTTL-1, time.Second }), "invalid TTL"},
		{"too long a TTL", open(func(c *OpenSession) { c.TTL, c.Grace = MaxTTL+1, time.Hour }), "invalid TTL"},
		{"negative TTL", open(func(c *OpenSession) { c.TTL = -1 }), "invalid TTL"},
		{"smallest grace", open(func(c *OpenSession) { c.TTL, c.Grace = 101*time.Second, 2*time.Second }), ""},
		{"too small a grace", open(func(c *OpenSession) { c.TTL, c.Grace = 101*time.Second, 2*time.Second-1 }), "invalid grace period"},
		{"grace of the whole TTL", open(func(c *OpenSession) { c.Grace = c.TTL }), "invalid grace period"},
		{"no secret", open(func(c *OpenSession) { c.SecretHash = [32]byte{} }), "no secret"},
		{"longest names", open(func(c *OpenSession) {
			c.Principal, c.Label = strings.Repeat("p", MaxPrincipalBytes), strings.Repeat("l", MaxLabelBytes)
		}), ""},
		{
			"too long a principal", open(func(c *OpenSession) { c.Principal = strings.Repeat("p", MaxPrincipalBytes+1) }),
			"principal is too long: 257",
		},
		{"too long a label", open(func(c *OpenSession) { c.Label = strings.Repeat("l", MaxLabelBytes+1) }), "label is too long: 257"},
		{"too long a host", open(func(c *OpenSession) { c.Host = strings.Repeat("h", MaxHostBytes+1) }), "host is too long: 65"},
		{"too long a kind", open(func(c *OpenSession) { c.ClientKind = strings.Repeat("k", MaxClientKindBytes+1) }), "kind is too long: 33"},
		{"label of no text", open(func(c *OpenSession) { c.Label = "\xff" }), "not valid UTF-8"},
		{"longest node name", &BecomeLeader{Node: strings.Repeat("n", MaxNodeNameBytes), Term: 1}, ""},
		{"too long a node name", &BecomeLeader{Node: strings.Repeat("n", MaxNodeNameBytes+1), Term: 1}, "node is too long: 129"},
		{"no node name", &BecomeLeader{Term: 1}, "no node"},
		{"no term", &BecomeLeader{Node: "n"}, "no term"},
		{"tick without term", &Tick{}, "no term"},
		{"unresponsive without a session", &Unresponsive{Term: 1, HeartbeatAge: 1}, "no session"},
		{"silence in no term", &Unresponsive{Session: 1, HeartbeatAge: 1}, "no term"},
		{"negative silence", &Unresponsive{Term: 1, Session: 1, HeartbeatAge: -1}, "invalid observed silence"},
		{"too much silence", &Unresponsive{Term: 1, Session: 1, HeartbeatAge: MaxTTL + 1}, "invalid observed silence"},
		{"alive without a session", &Alive{Term: 1}, "no session"},
		{"expiry without a session", &ExpireSession{Term: 1}, "no session"},
		{"ending without session", &EndSession{Request{Sequence: 1}}, "no session"},
		{"no sequence", &EndSession{Request{Session: 1}}, "invalid sequence number 0"},
		{"last sequence", &EndSession{Request{Session: 1, Sequence: MaxSequence, AckedThrough: MaxSequence - 1}}, ""},
		{"beyond the last sequence", &EndSession{Request{Session: 1, Sequence: MaxSequence + 1}}, "invalid sequence number"},
		{"acknowledging itself", &EndSession{Request{Session: 1, Sequence: 3, AckedThrough: 3}}, "acknowledge its own response"},
		{"longest wait", acquire(func(c *Acquire) { c.Wait = WaitTimeout(MaxWait) }), ""},
		{"shortest wait", acquire(func(c *Acquire) { c.Wait = WaitTimeout(MinWait) }), ""},
		{"too short a wait", acquire(func(c *Acquire) { c.Wait = WaitTimeout(MinWait - 1) }), "invalid wait"},
		{"too long a wait", acquire(func(c *Acquire) { c.Wait = WaitTimeout(MaxWait + 1) }), "invalid wait"},
		{"negative wait", acquire(func(c *Acquire) { c.Wait = -2 }), "invalid wait"},
		{"shortest hold", acquire(func(c *Acquire) { c.Hold = MinHold }), ""},
		{"longest hold", acquire(func(c *Acquire) { c.Hold = MaxHold }), ""},
		{"too short a hold", acquire(func(c *Acquire) { c.Hold = MinHold - 1 }), "invalid hold"},
		{"too long a hold", acquire(func(c *Acquire) { c.Hold = MaxHold + 1 }), "invalid hold"},
		{"negative hold", acquire(func(c *Acquire) { c.Hold = -1 }), "invalid hold"},
		{"longest delay", acquire(func(c *Acquire) { c.LockDelay = MaxLockDelay }), ""},
		{"too long a delay", acquire(func(c *Acquire) { c.LockDelay = MaxLockDelay + 1 }), "invalid delay"},
		{"negative delay", acquire(func(c *Acquire) { c.LockDelay = -1 }), "invalid delay"},
		{"no owner", acquire(func(c *Acquire) { c.Owner = 0 }), "no owner"},
		{"a mode to come", acquire(func(c *Acquire) { c.Mode = 7 }), "unknown mode 7"},
		{"no mode", acquire(func(c *Acquire) { c.Mode = 255 }), "unknown mode 255"},
		{"no path", acquire(func(c *Acquire) { c.Path = "" }), "must not be empty"},
		{"acquire without sequence", acquire(func(c *Acquire) { c.Sequence = 0 }), "invalid sequence number 0"},
		{"release without an owner", &Release{Request: r, Path: "/a", Token: 1}, "no owner"},
		{"release of no token", &Release{Request: r, Owner: 1, Path: "/a"}, "no token"},
		{"release of no path", &Release{Request: r, Owner: 1, Token: 1}, "must not be empty"},
		{"release without session", &Release{Owner: 1, Path: "/a", Token: 1}, "no session"},
		{"conversion without an owner", &Convert{Request: r, Path: "/a", Token: 1, Mode: Shared}, "no owner"},
		{"conversion of no token", &Convert{Request: r, Owner: 1, Path: "/a", Mode: Shared}, "no token"},
		{"conversion to no mode", &Convert{Request: r, Owner: 1, Path: "/a", Token: 1}, "unknown mode 0"},
		{"conversion of no path", &Convert{Request: r, Owner: 1, Token: 1, Mode: Shared}, "must not be empty"},
		{
			"conversion that waits too long",
			&Convert{Request: r, Owner: 1, Path: "/a", Token: 1, Mode: Shared, Wait: WaitTimeout(MaxWait) + 1}, "invalid wait",
		},
		{"conversion without session", &Convert{Owner: 1, Path: "/a", Token: 1, Mode: Shared}, "no session"},
		{"longest value", set(func(c *SetValue) { c.Data = strings.Repeat("v", MaxValueBytes) }), ""},
		{"too long a value", set(func(c *SetValue) { c.Data = strings.Repeat("v", MaxValueBytes+1) }), "value is too large: 4097"},
		{"a value that goes with nothing", set(func(c *SetValue) { c.Ephemeral = true }), "requires the grant's token"},
		{"no value that goes", set(func(c *SetValue) { c.Ephemeral, c.Token, c.Data = true, 1, "" }), "value must not be empty"},
		{"a version that is not checked", set(func(c *SetValue) { c.IfVersion = 1 }), "without enabling the version check"},
		{"value of no path", set(func(c *SetValue) { c.Path = "" }), "must not be empty"},
		{"value without session", set(func(c *SetValue) { c.Session = 0 }), "no session"},
		{"cancel of itself", &Cancel{Request: r, TargetSequence: 1}, "cannot cancel itself"},
		{"cancel of nothing", &Cancel{Request: r}, "invalid target sequence number 0"},
		{"cancel beyond the last sequence", &Cancel{Request: r, TargetSequence: MaxSequence + 1}, "invalid target sequence number"},
		{"cancel without session", &Cancel{TargetSequence: 5}, "no session"},
	} {
		t.Run(c.name, func(t *testing.T) {
			rejection := ValidateCommand(c.c)
			tr := newEngineFixture(t, nil)
			if c.want == "" {
				require.Nil(t, rejection)
				if r, rejected := tr.apply(c.c).(*Rejected); rejected {
					require.NotEqual(t, ReasonInvalid, r.Reason)
				}
				return
			}
			tr.requireInvalid(c.want, rejection)
			tr.requireInvalid(c.want, tr.apply(c.c)) // Apply must validate too
		})
	}
}

func TestConfigRejectsInvalidLimits(t *testing.T) {
	require.NoError(t, DefaultConfig(1).Validate())
	require.ErrorIs(t, DefaultConfig(0).Validate(), ErrInvalidConfig)
	require.Panics(t, func() { New(Config{}) })
	for i, name := range []string{
		"sessions", "locks", "requests per lock", "locks held per session",
		"waits per session", "due per entry", "freed per entry", "bytes of values",
	} {
		for _, bad := range []uint32{0, 1<<31 + 1} {
			cfg := DefaultConfig(1)
			*cfg.Limits.encodedFields()[i] = bad
			err := cfg.Validate()
			require.ErrorIs(t, err, ErrInvalidConfig)
			require.ErrorContains(t, err, name)
		}
	}
}

func TestOverflowingDeadlinesAreClamped(t *testing.T) {
	tr := newEngineFixture(t, nil)
	tr.requireAccepted(tr.applyAt(time.Duration(MaxLogTime),
		&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive, Hold: MaxHold, LockDelay: MaxLockDelay}))
	g, held := tr.FindGrant("/a", 1, 1)
	require.True(t, held)
	assert.Equal(t, MaxLogTime, g.ExpiresAt)
}

func TestOutOfOrderEntriesPanic(t *testing.T) {
	tr := newEngineFixture(t, nil)
	for name, entry := range map[string]Entry{
		"an index again":        {Index: tr.Index(), Term: 1},
		"a term that goes back": {Index: tr.Index() + 1, Term: 0},
		"a time after all time": {Index: tr.Index() + 1, Term: 1, Batch: Batch{Time: MaxLogTime + 1}},
		"a command of no kind":  {Index: tr.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{nil}}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Panics(t, func() { tr.Apply(entry) })
		})
	}
	assert.Panics(t, func() { AppendBatch(nil, Batch{Commands: []Command{&unknownCommand{}}}) })
	unencodable := &sessionProtocolState{cachedResponses: []cachedResponse{{result: &Opened{}}}}
	assert.Panics(t, func() { appendSession(nil, &session{client: new(Client), sessionProtocolState: unencodable}) })
}

type unknownCommand struct{ Request }

func (*unknownCommand) Kind() CommandKind { return 99 }
func (*unknownCommand) validate() error   { return nil }

// Requeueing is rate limited by log time, so repeated rule changes cannot overload replicas that have
// long queues.
func TestRequeueingIsPaced(t *testing.T) {
	skipIfShort(t)
	const n = 1000
	tr := newEngineFixture(t, nil)
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	for i := range n {
		tr.requireAccepted(tr.apply(&Acquire{
			Request: tr.nextHeader(2), Owner: OwnerID(i + 1), Path: "/a", Mode: Exclusive, Wait: WaitForever, Priority: uint32(i % 10),
		}))
	}
	left := func() WaiterID { return tr.requeueScan.nextID }
	tr.requireAccepted(tr.apply(&SetRules{Request: tr.nextHeader(1), Path: "/a", Policy: PolicyPriority}))
	began := left()
	require.NotZero(t, began)
	for range 10 {
		tr.requireAccepted(tr.apply(&Tick{Term: 1}))
	}
	require.Equal(t, began, left(), "log time stands still")
	steps := 0
	for ; left() != 0; steps++ {
		due, found := tr.NextDeadline()
		require.True(t, found)
		require.Greater(t, due, tr.Time())
		tr.requireAccepted(tr.applyAt(time.Duration(due), &Tick{Term: 1}))
	}
	require.InDelta(t, n*(workPerRequest+2)/intervalRequeueBudget, steps, 3)
}

func TestCachedRejectionNamesLimitAfterRestore(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Locks = 1 })
	tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	request := &Acquire{Request: tr.nextHeader(2), Owner: 1, Path: "/b", Mode: Exclusive}
	first := tr.apply(request)
	require.Contains(t, first.(*Rejected).Detail, "the limit on locks has been reached (maximum 1)")
	var err error
	tr.Engine, err = Restore(bytes.NewReader(encodeSnapshot(t, tr.Engine)), Config{})
	require.NoError(t, err)
	assert.Equal(t, first, tr.apply(request))
}
