package audit_test

import (
	"bytes"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
)

var updateGolden = flag.Bool("update", false, "write testdata anew")

// baseWallTime is the leader's wall clock time at log time zero.
var baseWallTime = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

type testReplica struct {
	t            *testing.T
	replica      *replica.Replica
	collector    *audit.Collector
	lastIndex    uint64
	logTime      time.Duration
	lastSequence uint64
}

func newTestReplica(t *testing.T, last, through audit.Position) *testReplica {
	t.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Error("halted:", reason) })
	require.NoError(t, err)
	s := &testReplica{
		t: t, replica: r, collector: audit.NewCollector("n1", 1, last, through, func() time.Time { return baseWallTime.Add(time.Hour) }),
	}
	r.Subscribe(s.collector)
	s.apply(&engine.BecomeLeader{Node: "n1", Term: 3})
	return s
}

// apply advances the clock by one second and applies a log entry.
func (tr *testReplica) apply(commands ...engine.Command) []engine.Result {
	return tr.applyRelayed(nil, commands...)
}

// applyRelayed is like apply, but attaches the encoded origins of the commands to the entry.
func (tr *testReplica) applyRelayed(origins []byte, commands ...engine.Command) []engine.Result {
	tr.lastIndex++
	tr.logTime += time.Second
	tr.replica.SetProposalInfo(baseWallTime.Add(tr.logTime), origins)
	data := replica.AppendEntry(nil, 3, engine.Batch{Time: engine.LogTime(tr.logTime), Commands: commands})
	return tr.replica.Apply(tr.lastIndex, 3, data).(*replica.AppliedEntry).Outcome.Results
}

func (tr *testReplica) openSession(principal, host, label string) engine.SessionID {
	tr.lastSequence++
	result := tr.apply(&engine.OpenSession{
		SecretHash: [32]byte{byte(tr.lastSequence), 1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: principal, Label: label,
		Host: host,
	})
	return result[0].(*engine.Opened).Session
}

func (tr *testReplica) nextRequest(session engine.SessionID) engine.Request {
	tr.lastSequence++
	return engine.Request{Session: session, Sequence: tr.lastSequence, AckedThrough: tr.lastSequence - 1}
}

func (tr *testReplica) acquire(session engine.SessionID, path string, mode engine.Mode) engine.Token {
	tr.t.Helper()
	result := tr.apply(&engine.Acquire{Request: tr.nextRequest(session), Owner: engine.OwnerID(tr.lastSequence), Path: path, Mode: mode})
	granted, ok := result[0].(*engine.Granted)
	require.True(tr.t, ok, "%v", result[0])
	return granted.Grant.Token
}

func (tr *testReplica) takeAuditLines() string {
	var text []byte
	var translator audit.EventTranslator
	translator.ForEachRecord(tr.collector.TakeBatch(audit.EventBatch{}, true), func(r *audit.Record) { text = audit.AppendLine(text, r) })
	return string(text)
}

// exerciseLeases exercises every way that a lease can end, with requests relayed by several nodes.
func (tr *testReplica) exerciseLeases(ops engine.SessionID) {
	relayVia := func(node string, c engine.Command) engine.Result {
		return tr.applyRelayed(replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: node}), c)[0]
	}
	acquire := func(node string, secret byte, hold time.Duration) engine.Token {
		return relayVia(node, &engine.AcquireLease{
			SecretHash: [32]byte{secret}, Principal: "web", Label: "curl/8.5", Path: "/leased", Mode: engine.Exclusive,
			Hold: hold, Wait: engine.WaitTimeout(time.Hour),
		}).(*engine.Leased).Grant.Token
	}
	release := func(secret byte, principal string) {
		relayVia("n4", &engine.ReleaseLease{SecretHash: [32]byte{secret}, Principal: principal})
	}
	acquire("n2", 1, 0)
	acquire("n3", 2, 0) // this lease is queued and later abandoned
	release(1, "web")
	tr.logTime += engine.ClaimTimeout
	acquire("n2", 3, time.Millisecond)
	for i, principal := range []string{"web", "bob"} {
		token := acquire("n2", byte(4+i), 0)
		tr.apply(&engine.Revoke{Request: tr.nextRequest(ops), Path: "/leased", Token: token, Reason: "my turn"})
		release(byte(4+i), principal)
	}
}

// exerciseKeys sets and overwrites a key as principal "web", and then overwrites it as "alice".
func (tr *testReplica) exerciseKeys() {
	var token engine.Token
	for i, principal := range []string{"web", "web", "alice"} {
		token = tr.applyRelayed(replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: "n2"}), &engine.ChangeKeys{
			SecretHash: [32]byte{byte(i), 2}, Principal: principal, Label: "redis 10.0.0.9",
			Keys: []engine.KeyChange{{Path: "/redis/0/job", ExpectedToken: token, Action: engine.KeyPut, Data: "a secret", Forced: true}},
		})[0].(*engine.Keys).Keys[0].Token
	}
}

// exerciseRuns starts a run twice as principal "web", and then deletes it as "alice".
func (tr *testReplica) exerciseRuns() {
	session := tr.openSession("web", "", "")
	var token engine.Token
	for _, nonce := range []string{"first", "second"} {
		token = tr.acquire(session, "/job", engine.Exclusive)
		owner := engine.OwnerID(tr.lastSequence)
		tr.apply(
			&engine.StartRun{Principal: "web", Path: "/job", ID: "v1", Token: token, NonceHash: nonce, Host: "web-1", Retry: true},
			&engine.Release{Request: tr.nextRequest(session), Owner: owner, Path: "/job", Token: token},
		)
	}
	tr.applyRelayed(replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: "n2"}),
		&engine.DeleteRun{Principal: "alice", Path: "/job", ID: "v1", Token: token})
}

func TestOwnKeyOverwriteChargedToRoutineAccount(t *testing.T) {
	s := newTestReplica(t, audit.Position{}, audit.Position{})
	s.exerciseKeys()
	var accounts []audit.QuotaAccount
	for line := range strings.Lines(s.takeAuditLines()) {
		account, _ := audit.ParseQuotaAccount([]byte(line))
		accounts = append(accounts, account)
	}
	web := audit.QuotaAccount{Action: audit.ActionRoutine, Principal: "web"}
	assert.Equal(t, []audit.QuotaAccount{
		web, web, web, {Action: audit.ActionLockBroken, Principal: "alice"}, {Action: audit.ActionRoutine, Principal: "alice"},
	}, accounts)
}

// The line format is documented and consumed by external tools.
func TestEveryActionMatchesGoldenLine(t *testing.T) {
	s := newTestReplica(t, audit.Position{}, audit.Position{})
	ci, ops := s.openSession("ci", "build-7", "ci@build-7[4711] make"), s.openSession("alice", "laptop", "alice@laptop[12] release")

	token := s.acquire(ci, "/deploy", engine.Shared)
	s.apply(&engine.Convert{
		Request: s.nextRequest(ci), Owner: engine.OwnerID(s.lastSequence - 1), Path: "/deploy", Token: token, Mode: engine.Exclusive,
	})
	token++
	s.apply(&engine.SetValue{Request: s.nextRequest(ci), Path: "/deploy", Token: token, Data: "a secret", Ephemeral: true})
	s.apply(&engine.Release{Request: s.nextRequest(ci), Owner: engine.OwnerID(s.lastSequence - 3), Path: "/deploy", Token: token})

	broken := s.acquire(ci, "/broken", engine.Exclusive)
	s.apply(&engine.Revoke{Request: s.nextRequest(ops), Path: "/broken", Token: broken, Immediate: true, Reason: "the deployment is stuck"})
	asked := s.acquire(ci, "/asked", engine.Exclusive)
	number := s.apply(&engine.Revoke{
		Request: s.nextRequest(ops), Path: "/asked", Token: asked, Reason: "my turn",
	})[0].(*engine.Revoked).RevocationNumber
	s.apply(&engine.AckRevocation{Request: s.nextRequest(ci), RevocationNumber: number})

	s.apply(&engine.SetRules{Request: s.nextRequest(ops), Path: "/builds", Policy: engine.PolicyPriority})
	s.apply(&engine.SetACL{Request: s.nextRequest(ops), ACL: authz.ACL{
		Rules: []authz.Rule{
			{Principal: "alice", Path: "/", Permissions: authz.Admin}, {Principal: "ci", Path: "/", Permissions: authz.Acquire | authz.Value},
		},
		Revoked: []authz.Revocation{{Principal: "mallory", IssuedBefore: 1}},
	}})
	s.apply(&engine.SetACL{Request: s.nextRequest(ops), Version: 1, ACL: authz.ACL{
		Rules:  []authz.Rule{{Principal: "*", Path: "/", Permissions: authz.Acquire}, {Principal: "alice", Path: "/", Permissions: authz.Admin}},
		Quotas: []authz.Quota{{Principal: "ci", Sessions: 100}},
	}})
	s.apply(&engine.Acquire{Request: s.nextRequest(ci), Owner: 99, Path: "/kept", Mode: engine.Exclusive, Persistent: true})
	s.apply(&engine.Acquire{Request: s.nextRequest(ci), Owner: 98, Path: "/held", Mode: engine.Exclusive, Hold: time.Millisecond})
	s.acquire(ci, "/lost", engine.Exclusive)
	s.apply(&engine.Tick{Term: 3})
	s.apply(&engine.ExpireSession{Term: 3, Session: ci})
	s.apply(&engine.Tick{Term: 3})
	s.apply(&engine.EndSession{Request: s.nextRequest(s.openSession("ci", "", "a program"))})
	s.exerciseLeases(s.openSession("alice", "laptop", "alice@laptop[14] release"))
	s.exerciseKeys()
	s.exerciseRuns()
	s.apply(&engine.RequireRoutes{Federation: "shop", Cluster: "east"})

	s.collector.AddRecord(audit.Record{
		Action: audit.ActionMembersChanged, Principal: "alice", Host: "laptop", Client: "alice@laptop[13] members",
		Reason: "add n4 at 10.0.0.4:7411",
	})
	s.collector.AddRecord(audit.Record{Action: audit.ActionRejected, Principal: "ci", Path: "/secret", Reason: "no permission to acquire"})
	s.collector.AddRecord(audit.Record{Action: audit.ActionConnectionRejected, Host: "192.0.2.7:5000", Reason: "unknown authority"})
	s.collector.AddRecord(audit.Record{Action: audit.ActionBackupSent, Principal: "alice", Host: "192.0.2.8:5000"})

	got := s.takeAuditLines()
	file := filepath.Join("testdata", "lines.jsonl")
	if *updateGolden {
		require.NoError(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want, err := os.ReadFile(file)
	require.NoError(t, err)
	assert.Equal(t, string(want), got)
	assert.NotContains(t, got, "a secret")
	for _, action := range audit.AllActions() {
		assert.Contains(t, got, `"action":"`+string(action)+`"`, "the test has no record of this action")
	}
}

func TestHoldDurationIncludesOutages(t *testing.T) {
	s := newTestReplica(t, audit.Position{}, audit.Position{})
	ci := s.openSession("ci", "", "a program")
	token := s.acquire(ci, "/a", engine.Exclusive)
	log := s.logTime
	s.logTime += time.Minute // only the wall clock advances
	s.replica.SetProposalInfo(baseWallTime.Add(s.logTime), nil)
	s.lastIndex++
	release := &engine.Release{Request: s.nextRequest(ci), Owner: engine.OwnerID(s.lastSequence - 1), Path: "/a", Token: token}
	s.replica.Apply(s.lastIndex, 3,
		replica.AppendEntry(nil, 3, engine.Batch{Time: engine.LogTime(log + time.Second), Commands: []engine.Command{release}}))
	assert.Contains(t, s.takeAuditLines(), `"held_ms":60000`)
}

func TestLinesEscapeControlCharacters(t *testing.T) {
	r := audit.Record{Action: audit.ActionGranted, Time: baseWallTime, Path: "/ä", Client: "\x1b[2J \x7f \u009b \u202e 日本 \xff"}
	line := audit.AppendLine(nil, &r)
	assert.Contains(t, string(line), `"path":"/ä"`)
	assert.Contains(t, string(line), `"client":"\u001b[2J \u007f \u009b \u202e 日本 `)
	// Go 1.26 escapes the replacement for an invalid byte, and Go 1.27 does not. Both decode alike.
	assert.True(t, utf8.Valid(line))
	read, err := audit.ParseLine(line)
	require.NoError(t, err)
	assert.Equal(t, "\x1b[2J \x7f \u009b \u202e 日本 \ufffd", read.Client)
}

// A search compares encoded text, so Go 1.27 must escape the characters that Go 1.26 does not know.
func TestLinesEscapeNewUnicodeCharacters(t *testing.T) {
	line := audit.AppendLine(nil, &audit.Record{Action: audit.ActionGranted, Time: baseWallTime, Path: "/\ua7cb/\U0001fae9"})
	assert.Contains(t, string(line), `"path":"/\ua7cb/\ufffd"`)
}

// After a restart, a replica replays the entries since the last snapshot. They must not be audited again.
func TestReplayedEntriesAreRecordedOnce(t *testing.T) {
	run := func(s *testReplica) {
		session := s.openSession("ci", "", "")
		s.acquire(session, "/a", engine.Exclusive)
		s.apply(&engine.EndSession{Request: s.nextRequest(session)}) // two records
	}
	first := newTestReplica(t, audit.Position{}, audit.Position{})
	run(first)
	all := first.takeAuditLines()
	require.NotEmpty(t, all)

	again := newTestReplica(t, audit.Position{Epoch: 1, Index: 4, Ordinal: 1}, audit.Position{Epoch: 1, Index: 4})
	run(again)
	rest := again.takeAuditLines()
	assert.Equal(t, 1, len(splitLines(rest)), rest)
	assert.True(t, len(all) > len(rest) && all[len(all)-len(rest):] == rest, "the last record was not written before")

	other := newTestReplica(t, audit.Position{Epoch: 0, Index: 4, Ordinal: 1}, audit.Position{Epoch: 0, Index: 40})
	run(other)
	assert.Equal(t, all, other.takeAuditLines(), "positions of another epoch say nothing")
}

// A node that joins a restored cluster has a data directory that predates the cluster's epoch.
func TestJoiningNodeRecordsClusterEpoch(t *testing.T) {
	e := engine.New(engine.DefaultConfig(1))
	view, err := e.StartEpoch(7, 0 /* keepLeases */, time.Time{})
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&snapshot))
	join := func(last, through audit.Position) string {
		s := newTestReplica(t, last, through)
		s.takeAuditLines()
		require.NoError(t, s.replica.Restore(40, 3, bytes.NewReader(snapshot.Bytes())))
		s.lastIndex = 40
		s.openSession("ci", "", "")
		return s.takeAuditLines()
	}
	lines := splitLines(join(audit.Position{}, audit.Position{}))
	require.Len(t, lines, 2, "a gap, and the session")
	for _, line := range lines {
		r, err := audit.ParseLine([]byte(line))
		require.NoError(t, err)
		assert.EqualValues(t, 7, r.Epoch, line)
	}
	assert.Empty(t, join(audit.Position{Epoch: 7, Index: 41, Ordinal: 1}, audit.Position{Epoch: 7, Index: 41}), "recorded before a restart")
}

// If a restore keeps the node's audit log, that log already has the events leading up to the restored state.
func TestRestoreWithRetainedAuditLogHasNoGap(t *testing.T) {
	old := newTestReplica(t, audit.Position{}, audit.Position{})
	session := old.openSession("ci", "", "")
	old.acquire(session, "/a", engine.Exclusive)
	var snapshot bytes.Buffer
	old.replica.WithLock(func(e *engine.Engine) {
		view, err := e.StartEpoch(7, 0 /* keepLeases */, time.Time{})
		require.NoError(t, err)
		require.NoError(t, view.WriteSnapshot(&snapshot))
	})
	restored := func(through uint64, entries int) []string {
		s := newTestReplica(t, audit.Position{Epoch: 1, Index: through, Ordinal: 1}, audit.Position{Epoch: 1, Index: through})
		s.takeAuditLines()
		require.NoError(t, s.replica.Restore(old.lastIndex, 3, bytes.NewReader(snapshot.Bytes())))
		s.lastIndex = old.lastIndex
		for range entries {
			s.openSession("ci", "", "")
		}
		return splitLines(s.takeAuditLines())
	}
	assert.Len(t, restored(old.lastIndex+5, 1), 1, "the session")
	lines := restored(old.lastIndex-1, 0)
	require.Len(t, lines, 1, "the backup is newer than the log")
	gap, err := audit.ParseLine([]byte(lines[0]))
	require.NoError(t, err)
	assert.Equal(t, &audit.Position{Epoch: 1, Index: old.lastIndex - 1}, gap.GapAfterPosition)
}

// A principal that overflows the buffer only loses its own events.
func TestDroppedEventsAreCounted(t *testing.T) {
	s := newTestReplica(t, audit.Position{}, audit.Position{})
	const most, more = audit.MaxPendingEvents * 3 / 4, 10
	for range most + more {
		s.collector.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: "mallory"})
	}
	s.collector.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: "ci"})
	s.collector.AddRecord(audit.Record{Action: audit.ActionRevoked, Principal: "ci", Actor: "mallory"})
	lines := splitLines(s.takeAuditLines())
	assert.Len(t, lines, most+3)
	last, err := audit.ParseLine([]byte(lines[len(lines)-1]))
	require.NoError(t, err)
	assert.Equal(t, audit.ActionGap, last.Action)
	assert.Equal(t, "mallory", last.Principal)
	assert.EqualValues(t, more, last.LostRecords)
	assert.EqualValues(t, more, s.collector.DroppedCount())
	s.collector.AddRecord(audit.Record{Action: audit.ActionGranted, Principal: "mallory"})
	assert.Len(t, splitLines(s.takeAuditLines()), 1, "capacity is available again")
}

// A flood of rejections must not evict other records.
func TestRejectionRecordsAreRateLimited(t *testing.T) {
	now := baseWallTime
	c := audit.NewCollector("n1", 1, audit.Position{}, audit.Position{}, func() time.Time { return now })
	take := func() (records []audit.Record) {
		var translator audit.EventTranslator
		translator.ForEachRecord(c.TakeBatch(audit.EventBatch{}, false), func(r *audit.Record) { records = append(records, *r) })
		return records
	}
	for range 1000 {
		c.AddRecord(audit.Record{Action: audit.ActionConnectionRejected, Reason: strings.Repeat("ä", 10_000)})
	}
	first := take()
	require.Len(t, first, 20)
	assert.Less(t, len(first[0].Reason), 600)
	c.AddRecord(audit.Record{Action: audit.ActionRejected, Principal: "ci"})
	require.Len(t, take(), 1, "another principal's")
	now = now.Add(time.Second)
	c.AddRecord(audit.Record{Action: audit.ActionConnectionRejected})
	c.AddRecord(audit.Record{Action: audit.ActionConnectionRejected})
	next := take()
	require.Len(t, next, 1)
	assert.EqualValues(t, 980, next[0].LostRecords)
	now = now.Add(time.Minute)
	rest := take()
	require.Len(t, rest, 1, "no further rejection tells of the last one")
	assert.Equal(t, audit.ActionGap, rest[0].Action)
	assert.EqualValues(t, 1, rest[0].LostRecords)
	now = now.Add(-24 * 365 * time.Hour) // simulate a clock correction
	c.AddRecord(audit.Record{Action: audit.ActionConnectionRejected})
	require.Len(t, take(), 1)
}

// The relay is recorded because a compromised node could forge commands.
func TestRecordsIncludeRelayNode(t *testing.T) {
	s := newTestReplica(t, audit.Position{}, audit.Position{})
	open := func(principal string) *engine.OpenSession {
		s.lastSequence++
		return &engine.OpenSession{
			SecretHash: [32]byte{byte(s.lastSequence), 1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: principal,
		}
	}
	note := replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: "n2"})
	opened := s.applyRelayed(replica.AppendCommandOrigin(note, 3, replica.CommandOrigin{RelayNode: "n3"}), open("a"), open("b"), open("c"))
	a, b := opened[0].(*engine.Opened).Session, opened[1].(*engine.Opened).Session
	asked, broken := s.acquire(a, "/asked", engine.Exclusive), s.acquire(a, "/broken", engine.Exclusive)
	s.apply(&engine.Acquire{Request: s.nextRequest(b), Owner: 99, Path: "/broken", Mode: engine.Exclusive, Wait: engine.WaitForever})
	number := s.applyRelayed(replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: "n2"}),
		&engine.Revoke{Request: s.nextRequest(b), Path: "/asked", Token: asked})[0].(*engine.Revoked).RevocationNumber
	s.apply(&engine.AckRevocation{Request: s.nextRequest(a), RevocationNumber: number})
	s.applyRelayed(replica.AppendCommandOrigin(nil, 1, replica.CommandOrigin{RelayNode: "n2"}),
		&engine.Revoke{Request: s.nextRequest(b), Path: "/broken", Token: broken, Immediate: true})

	var relays []string
	for _, line := range splitLines(s.takeAuditLines()) {
		r, err := audit.ParseLine([]byte(line))
		require.NoError(t, err)
		relays = append(relays, string(r.Action)+" "+r.RelayNode)
	}
	assert.Equal(t, []string{
		"session-opened n2", "session-opened ", "session-opened n3", "granted ", "granted ",
		"revoking n2", "revoked n2", "broken n2", "granted ",
	}, relays)
}

// Encoded lines and decoded records must map to the same account.
func TestLineAccountsMatchRecords(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "lines.jsonl"))
	require.NoError(t, err)
	text = audit.AppendLine(text, &audit.Record{
		Action: audit.ActionGranted, Time: baseWallTime, Path: `/,"actor":"x"`, Principal: "ci", Client: `\","actor":"x"`,
	})
	// A future version may add keys that have an existing key as a suffix.
	text = append(text, `{"time":"2026-01-01T12:00:00Z","reaction":"broken","action":"granted","held_by":"x","principal":"ci"}`+"\n"...)
	for line := range bytes.Lines(text) {
		r, err := audit.ParseLine(line)
		require.NoError(t, err)
		account, gap := audit.ParseQuotaAccount(line)
		assert.False(t, gap)
		assert.Equal(t, r.QuotaAccount(), account, string(line))
	}
}
