package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
)

// trial is a test fixture with a leader and two sessions.
type trial struct {
	*testing.T
	*Engine
	sequence map[SessionID]uint64
}

func newTrial(t *testing.T, change func(*Limits)) *trial {
	t.Helper()
	limits := DefaultLimits()
	if change != nil {
		change(&limits)
	}
	tr := &trial{t, New(Config{Epoch: 1, Limits: limits}), map[SessionID]uint64{}}
	tr.do(&BecomeLeader{Node: "n1", Term: 1})
	tr.do(openOf(1))
	tr.do(openOf(2))
	return tr
}

func openOf(n byte) *OpenSession {
	return &OpenSession{SecretHash: [32]byte{n}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "p"}
}

// at applies a single command at the given log time.
func (tr *trial) at(now time.Duration, c Command) Result {
	tr.Helper()
	out := tr.Apply(Entry{Index: tr.Index() + 1, Term: 1, Batch: Batch{Time: LogTime(now), Commands: []Command{c}}})
	require.NoError(tr, tr.CheckInvariants())
	return out.Results[0]
}

func (tr *trial) do(c Command) Result {
	tr.Helper()
	return tr.at(0, c)
}

func (tr *trial) request(id SessionID) Request {
	tr.sequence[id]++
	q := tr.sequence[id]
	return Request{Session: id, Sequence: q, AckedThrough: q - 1}
}

func (tr *trial) rejected(limit string, r Result) {
	tr.Helper()
	rejected, ok := r.(*Rejected)
	require.True(tr, ok, "%v", r)
	assert.Equal(tr, ReasonResourceExhausted, rejected.Reason)
	assert.Equal(tr, limit, rejected.Limit)
	assert.Equal(tr, RetryHint, rejected.RetryAfter)
	assert.Contains(tr, rejected.Detail, limit)
}

func (tr *trial) invalid(what string, r Result) {
	tr.Helper()
	rejected, ok := r.(*Rejected)
	require.True(tr, ok, "%v", r)
	assert.Equal(tr, ReasonInvalid, rejected.Reason)
	assert.Contains(tr, rejected.Detail, what)
}

func (tr *trial) fine(r Result) {
	tr.Helper()
	_, rejected := r.(*Rejected)
	require.False(tr, rejected, "%v", r)
}

func TestLimitSessions(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.Sessions = 2 })
	tr.rejected("sessions", tr.do(openOf(3)))
	tr.fine(tr.do(openOf(2))) // a retry needs no free capacity
}

func TestLimitLocks(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.Locks = 1 })
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Shared}))
	tr.rejected("locks", tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/b", Mode: Shared}))
	tr.fine(tr.do(&Acquire{Request: tr.request(2), Owner: 1, Path: "/a", Mode: Shared}))
}

func TestLimitRequestsPerLock(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.RequestsPerLock = 2 })
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Shared, Hold: time.Second, LockDelay: time.Hour}))
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 2, Path: "/a", Mode: Shared}))
	tr.rejected("requests per lock", tr.do(&Acquire{Request: tr.request(2), Owner: 1, Path: "/a", Mode: Shared}))
	tr.rejected("requests per lock", tr.do(&Acquire{Request: tr.request(2), Owner: 1, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	// The expired grant is replaced by a lock delay, which still counts toward the limit.
	tr.rejected("requests per lock", tr.at(time.Second, &Acquire{Request: tr.request(2), Owner: 1, Path: "/a", Mode: Shared}))
}

func TestLimitValuesOnHierarchyChange(t *testing.T) {
	c := newLoaded(t, worstStates["a value on every lock"], MaxValued)
	c.do(&Release{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token})
	set := func() Result {
		return c.enter(&SetRules{Request: c.header(worstOther), Path: c.hot, Hierarchy: Off}).Results[0]
	}
	c.do(&SetValue{Request: c.header(worstOther), Path: c.hot + "/more", Data: "value"})
	require.Equal(t, limitValued, set().(*Rejected).Limit)
	c.do(&SetValue{Request: c.header(worstOther), Path: c.hot + "/more"})
	require.IsType(t, &Done{}, set())
}

// Grants that exceed one entry's budget are completed by later entries, without being overtaken.
func TestLimitMovesPerEntry(t *testing.T) {
	const n = MovesPerEntry / 2
	c := newLoaded(t, worstStates["readers wait for one lock"], n)
	c.do(&Release{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token})
	granted := int(c.e.Counts().Grants)
	require.Less(t, granted, n)
	twin := (&randomOwners{t: t}).twin(c.e.View()).e // a restored replica must behave identically
	writer := &Acquire{Request: c.header(worstOther), Owner: 1, Path: c.hot, Mode: Exclusive, Wait: WaitForever}
	for next := Command(writer); next != nil; next = c.follows() {
		c.enter(next)
		twin.Apply(Entry{Index: c.e.Index(), Term: 1, Batch: Batch{Time: c.now, Commands: []Command{next}}})
		require.Equal(t, c.e.Digest(), twin.Digest())
		require.Greater(t, int(c.e.Counts().Grants), granted)
		granted = int(c.e.Counts().Grants)
	}
	require.Equal(t, n, granted)
	require.EqualValues(t, 1, c.e.Counts().Waiters)
}

func TestLimitGrantsPerSession(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.LocksPerSession = 2 })
	tr.fine(tr.do(&Acquire{Request: tr.request(2), Owner: 1, Path: "/b", Mode: Exclusive}))
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 2, Path: "/b", Mode: Exclusive, Wait: WaitForever}))
	tr.rejected("locks held per session", tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/c", Mode: Exclusive}))
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive})) // re-enters the same lock
}

func TestLimitWaitsPerSession(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.WaitsPerSession = 1 })
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	tr.fine(tr.do(&Acquire{Request: tr.request(2), Owner: 1, Path: "/a", Mode: Exclusive, Wait: Waiting(time.Second)}))
	tr.rejected("waits per session", tr.do(&Acquire{Request: tr.request(2), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	tr.fine(tr.at(time.Second, &Tick{Term: 1}))
	tr.rejected("waits per session", tr.do(&Acquire{Request: tr.request(2), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
	seen := tr.request(2)
	seen.EventsSeenThrough = Position{Index: tr.Index()}
	tr.fine(tr.do(&Acquire{Request: seen, Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever}))
}

func TestHotLockLeavesWaitsForOtherLocks(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.WaitsPerSession = 16 })
	wait := func(path string, and ...LockRequest) Result {
		r := tr.request(2)
		return tr.do(&Acquire{Request: r, Owner: OwnerID(r.Sequence), Path: path, Mode: Exclusive, AdditionalLocks: and, Wait: WaitForever})
	}
	for i, path := range []string{"/b", "/c", "/d"} {
		tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: path, Mode: Exclusive}))
		for range 8 >> i {
			require.IsType(t, &Queued{}, wait(path))
		}
		tr.rejected(limitWaitsOnLock, wait(path))
		tr.rejected(limitWaitsOnLock, wait("/a", LockRequest{Path: path, Mode: Exclusive}))
	}
}

func TestLimitDuePerEntry(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.DeadlinesPerEntry = 3 })
	for i := range 7 {
		tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: OwnerID(i + 1), Path: "/a", Mode: Shared, Hold: time.Second}))
	}
	for _, left := range []uint64{4, 1, 0} {
		tr.fine(tr.at(2*time.Second, &Tick{Term: 1}))
		assert.Equal(t, left, tr.Counts().Grants)
	}
}

func TestLimitFreedPerEntry(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.CleanupsPerEntry = 3 })
	for i := range 7 {
		tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: OwnerID(i + 1), Path: "/a", Mode: Shared}))
	}
	tr.fine(tr.do(&ExpireSession{Term: 1, Session: 1}))
	for _, left := range []uint64{4, 1, 0} {
		assert.Equal(t, left, tr.Counts().Grants)
		tr.fine(tr.do(&Tick{Term: 1}))
	}
	assert.EqualValues(t, 1, tr.Counts().Sessions)
}

func TestLimitCount(t *testing.T) {
	tr := newTrial(t, nil)
	for range MaxCount {
		tr.Apply(Entry{Index: tr.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{
			&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive},
		}}})
	}
	tr.rejected("acquisitions per grant", tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	g, _ := tr.FindGrant("/a", 1, 1)
	assert.EqualValues(t, MaxCount, g.HoldCount)
}

func TestLimitValues(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.ValueBytes, l.Locks = 10, 2 })
	set := func(path, data string) Result {
		return tr.do(&SetValue{Request: tr.request(1), Path: path, Data: data})
	}
	tr.fine(set("/a", "12345678"))
	tr.rejected("bytes of values", set("/b", "123"))
	tr.fine(set("/b", "1"))
	tr.rejected("bytes of values", set("/b", "123"))
	tr.rejected("locks", set("/c", "1"))
	tr.fine(set("/a", ""))
	tr.fine(set("/c", "12345"))
}

func TestReplyWindow(t *testing.T) {
	tr := newTrial(t, nil)
	release := func(q, acked uint64) Result {
		return tr.do(&Release{Request: Request{Session: 1, Sequence: q, AckedThrough: acked}, Owner: 1, Path: "/a", Token: 1})
	}
	for q := range uint64(ReplyWindow) {
		assert.Equal(t, ReasonNotHolder, release(ReplyWindow-q, 0).(*Rejected).Reason)
	}
	s, _ := cow.Get(&tr.sessions, 1)
	assert.Len(t, s.replies, ReplyWindow)
	assert.Equal(t, ReasonSequenceTooHigh, release(ReplyWindow+1, 0).(*Rejected).Reason)
	assert.Equal(t, ReasonNotHolder, release(ReplyWindow+1, 1).(*Rejected).Reason)
	assert.Equal(t, ReasonSequenceTooHigh, tr.do(&Cancel{
		Request: Request{Session: 1, Sequence: ReplyWindow + 2, AckedThrough: 2}, TargetSequence: ReplyWindow + 3,
	}).(*Rejected).Reason)
	s, _ = cow.Get(&tr.sessions, 1)
	assert.Len(t, s.replies, ReplyWindow)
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
		c := openOf(9)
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
		{"longest node name", &BecomeLeader{Node: strings.Repeat("n", MaxNodeBytes), Term: 1}, ""},
		{"too long a node name", &BecomeLeader{Node: strings.Repeat("n", MaxNodeBytes+1), Term: 1}, "node is too long: 129"},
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
		{"longest wait", acquire(func(c *Acquire) { c.Wait = Waiting(MaxWait) }), ""},
		{"shortest wait", acquire(func(c *Acquire) { c.Wait = Waiting(MinWait) }), ""},
		{"too short a wait", acquire(func(c *Acquire) { c.Wait = Waiting(MinWait - 1) }), "invalid wait"},
		{"too long a wait", acquire(func(c *Acquire) { c.Wait = Waiting(MaxWait + 1) }), "invalid wait"},
		{"negative wait", acquire(func(c *Acquire) { c.Wait = -2 }), "invalid wait"},
		{"shortest hold", acquire(func(c *Acquire) { c.Hold = MinHold }), ""},
		{"longest hold", acquire(func(c *Acquire) { c.Hold = MaxHold }), ""},
		{"too short a hold", acquire(func(c *Acquire) { c.Hold = MinHold - 1 }), "invalid hold"},
		{"too long a hold", acquire(func(c *Acquire) { c.Hold = MaxHold + 1 }), "invalid hold"},
		{"negative hold", acquire(func(c *Acquire) { c.Hold = -1 }), "invalid hold"},
		{"longest delay", acquire(func(c *Acquire) { c.LockDelay = MaxDelay }), ""},
		{"too long a delay", acquire(func(c *Acquire) { c.LockDelay = MaxDelay + 1 }), "invalid delay"},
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
			&Convert{Request: r, Owner: 1, Path: "/a", Token: 1, Mode: Shared, Wait: Waiting(MaxWait) + 1}, "invalid wait",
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
			rejection := Check(c.c)
			tr := newTrial(t, nil)
			if c.want == "" {
				require.Nil(t, rejection)
				if r, rejected := tr.do(c.c).(*Rejected); rejected {
					require.NotEqual(t, ReasonInvalid, r.Reason)
				}
				return
			}
			tr.invalid(c.want, rejection)
			tr.invalid(c.want, tr.do(c.c)) // Apply must validate too
		})
	}
}

func TestConfigRejectsInvalidLimits(t *testing.T) {
	require.NoError(t, DefaultConfig(1).Validate())
	require.ErrorIs(t, DefaultConfig(0).Validate(), ErrConfig)
	require.Panics(t, func() { New(Config{}) })
	for i, name := range []string{
		"sessions", "locks", "requests per lock", "locks held per session",
		"waits per session", "due per entry", "freed per entry", "bytes of values",
	} {
		for _, bad := range []uint32{0, 1<<31 + 1} {
			cfg := DefaultConfig(1)
			*cfg.Limits.all()[i] = bad
			err := cfg.Validate()
			require.ErrorIs(t, err, ErrConfig)
			require.ErrorContains(t, err, name)
		}
	}
}

func TestOverflowingDeadlinesAreClamped(t *testing.T) {
	tr := newTrial(t, nil)
	tr.fine(tr.at(time.Duration(MaxLogTime),
		&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive, Hold: MaxHold, LockDelay: MaxDelay}))
	g, held := tr.FindGrant("/a", 1, 1)
	require.True(t, held)
	assert.Equal(t, MaxLogTime, g.ExpiresAt)
}

func TestOutOfOrderEntriesPanic(t *testing.T) {
	tr := newTrial(t, nil)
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
	assert.Panics(t, func() { AppendBatch(nil, Batch{Commands: []Command{&foreign{}}}) })
	unencodable := &clientState{replies: []reply{{result: &Opened{}}}}
	assert.Panics(t, func() { appendSession(nil, &session{client: new(Client), clientState: unencodable}) })
}

type foreign struct{ Request }

func (*foreign) Kind() CommandKind { return 99 }
func (*foreign) check() error      { return nil }

// Requeueing is rate limited by log time, so repeated rule changes cannot overload replicas that have
// long queues.
func TestRequeueingIsPaced(t *testing.T) {
	searchesLong(t)
	const n = 1000
	tr := newTrial(t, nil)
	tr.fine(tr.do(&Acquire{Request: tr.request(1), Owner: 1, Path: "/a", Mode: Exclusive}))
	for i := range n {
		tr.fine(tr.do(&Acquire{
			Request: tr.request(2), Owner: OwnerID(i + 1), Path: "/a", Mode: Exclusive, Wait: WaitForever, Priority: uint32(i % 10),
		}))
	}
	left := func() WaiterID { return tr.requeued.next }
	tr.fine(tr.do(&SetRules{Request: tr.request(1), Path: "/a", Policy: Priority}))
	began := left()
	require.NotZero(t, began)
	for range 10 {
		tr.fine(tr.do(&Tick{Term: 1}))
	}
	require.Equal(t, began, left(), "log time stands still")
	steps := 0
	for ; left() != 0; steps++ {
		due, found := tr.NextDue()
		require.True(t, found)
		require.Greater(t, due, tr.Time())
		tr.fine(tr.at(time.Duration(due), &Tick{Term: 1}))
	}
	require.InDelta(t, n*(movesPerRequest+2)/requeuedLater, steps, 3)
}
