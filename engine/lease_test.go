package engine

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

func testHash(n int) [32]byte { return [32]byte{byte(n), byte(n >> 8), byte(n >> 16), 31: 1} }

// newLeaseCommand returns the nth lease request. It waits for the lock and has a one-minute TTL.
func newLeaseCommand(n int, path string, and ...LockRequest) *AcquireLease {
	return &AcquireLease{
		SecretHash: testHash(n), Principal: "p", Path: path, Mode: Exclusive, AdditionalLocks: and, Wait: WaitForever, Hold: time.Minute,
	}
}

// leaseCommands creates a lease in each state. Lease 0 holds two locks and a value, 1 is waiting, 2 is
// released, 3 is granted but unclaimed, and 4 was released before it arrived.
func leaseCommands() []Command {
	first := newLeaseCommand(0, "/m", LockRequest{Path: "/l", Mode: Shared})
	first.Data, first.Label, first.LockDelay = "v", "l", time.Second
	return []Command{
		first, newLeaseCommand(1, "/m"), newLeaseCommand(2, "/n"), newLeaseCommand(3, "/n"),
		&ReleaseLease{SecretHash: testHash(2), Principal: "p"},
		&ReleaseLease{SecretHash: testHash(4), Principal: "q"},
		&ExtendLease{SecretHash: testHash(0), Principal: "p", Nonce: 1},
	}
}

// applyAfterDelay advances log time by d and applies the commands.
func applyAfterDelay(e *Engine, d time.Duration, commands ...Command) []Result {
	at := min(e.logTime+LogTime(d), MaxLogTime)
	return e.Apply(Entry{Index: e.appliedIndex + 1, Term: max(e.appliedTerm, 1), Batch: Batch{Time: at, Commands: commands}}).Results
}

func newEngineWithLeases() *Engine {
	e := New(DefaultConfig(1))
	applyAfterDelay(e, 0, &BecomeLeader{Node: "n", Term: 1})
	applyAfterDelay(e, time.Second, leaseCommands()...)
	return e
}

// The golden file also pins request fingerprints and extension hashes, which must be stable for
// retries to work across an upgrade.
func TestSnapshotWithLeasesIsPinned(t *testing.T) {
	requireGoldenSnapshot(t, "testdata/snapshot_leases", newEngineWithLeases())
}

// requireGoldenSnapshot compares a snapshot with a golden file. After changing snapshotVersion,
// delete the file and run the test with -rewrite.
func requireGoldenSnapshot(t *testing.T, file string, want *Engine) {
	t.Helper()
	if _, err := os.Stat(file); err != nil && flag.Lookup("rewrite").Value.String() == "true" {
		require.NoError(t, os.WriteFile(file, encodeSnapshot(t, want), 0o600))
	}
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, data, encodeSnapshot(t, want))
	require.Equal(t, data, recomputeChecksums(data))
	e, err := Restore(bytes.NewReader(data), Config{})
	require.NoError(t, err)
	require.Equal(t, want.Digest(), e.Digest())
}

func TestCorruptLeasesAreRejectedOrValid(t *testing.T) {
	skipIfShort(t)
	checkCorruptedSnapshots(t, newEngineWithLeases(), func(*Engine) []Command {
		return slices.Concat([]Command{&ReleaseLease{SecretHash: testHash(0)}}, leaseCommands())
	})
}

// checkCorruptedSnapshots corrupts each byte of a snapshot in turn, and applies commands to any state that
// still restores.
func checkCorruptedSnapshots(t *testing.T, whole *Engine, commands func(*Engine) []Command) {
	t.Helper()
	good := encodeSnapshot(t, whole)
	for i, b := range good {
		for _, other := range []byte{b + 1, b - 1, 0} {
			data := bytes.Clone(good)
			data[i] = other
			e, err := Restore(bytes.NewReader(recomputeChecksums(data)), Config{})
			if err != nil {
				continue
			}
			for _, c := range commands(e) {
				applyAfterDelay(e, time.Second, c)
				require.NoError(t, e.CheckInvariants(), "byte %d is %d", i, other)
			}
			applyAfterDelay(e, time.Hour)
			require.NoError(t, e.CheckInvariants(), "byte %d is %d", i, other)
		}
	}
}

// Any client can create a maximum-size receipt. Miscounting its memory would make the snapshot
// impossible to restore.
func TestLongestReceiptIsRestored(t *testing.T) {
	tr := newEngineFixture(t, nil)
	tr.requireAccepted(tr.apply(&SetACL{
		Request: tr.nextHeader(1),
		ACL:     authz.ACL{Rules: []authz.Rule{{Principal: "p", Path: "/", Permissions: authz.Admin}}},
	}))
	c := newLeaseCommand(0, "/"+strings.Repeat("x", lockpath.MaxBytes-1))
	c.Principal = "stranger"
	require.Equal(t, ReasonForbidden, tr.apply(c).(*Rejected).Reason)
	require.LessOrEqual(t, tr.UsageOf("stranger").MemoryBytes, leaseBytes, "the memory reserved for a lease covers its receipt")
	_, err := Restore(bytes.NewReader(encodeSnapshot(t, tr.Engine)), Config{})
	require.NoError(t, err)
}

func TestRestoredLeasesKeepFullTTL(t *testing.T) {
	e := newEngineWithLeases()
	applyAfterDelay(e, ClaimTimeout-1)
	e = restoreIntoEpoch(t, e, 2)
	results := applyAfterDelay(e, time.Minute-1, newLeaseCommand(3, "/n"), &ExtendLease{SecretHash: testHash(0)})
	assert.Equal(t, "[rejected (lease ended) broken rejected (lease ended) broken]", fmt.Sprint(results))
	assert.EqualValues(t, 3, e.Counts().Grants, "their callers may have claimed and extended them since")
	assert.IsType(t, &Done{}, applyAfterDelay(e, 0, &ReleaseLease{SecretHash: testHash(3)})[0])
	applyAfterDelay(e, 1)
	assert.Zero(t, e.Counts().Leases)
}

func TestFullMemoryRejectsOnlyNewLeases(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Locks = 2 })
	tr.requireAccepted(tr.apply(newLeaseCommand(0, "/a")))
	for n := range int(tr.limits.MemoryBytes() / requestReceiptBytes) {
		tr.apply(&ReleaseLease{SecretHash: testHash(100 + n), Principal: "q"})
	}
	tr.requireLimitRejection(limitMemory, tr.apply(&ReleaseLease{SecretHash: testHash(1), Principal: "r"}))
	tr.requireLimitRejection(limitMemory, tr.apply(newLeaseCommand(1, "/b")))
	extended := tr.applyAt(time.Second, &ExtendLease{SecretHash: testHash(0), Principal: "p", Nonce: 1})
	tr.requireAccepted(extended)
	assert.Equal(t, time.Minute, extended.(*Leased).HoldRemaining)
	tr.requireAccepted(tr.apply(&ReleaseLease{SecretHash: testHash(0), Principal: "p"}))
	tr.requireAccepted(tr.applyAt(ReceiptRetention, newLeaseCommand(1, "/b")))
}

func TestLimitMultiLockLeaseWork(t *testing.T) {
	for levels, most := range map[int]int{1: 33, lockpath.MaxSegments - 1: 5} {
		tr := newEngineFixture(t, nil)
		above := strings.Repeat("/d", levels)
		many := newLeaseCommand(0, above+"/first")
		for i := range MaxLocksPerRequest - 1 {
			many.AdditionalLocks = append(many.AdditionalLocks, LockRequest{Path: fmt.Sprint(above, "/", i), Mode: Shared})
		}
		tr.requireAccepted(tr.apply(many))
		tr.requireAccepted(tr.apply(newLeaseCommand(1, above+"/single")))
		release := &ReleaseLease{SecretHash: testHash(0), Principal: "p"}
		results := applyAfterDelay(tr.Engine, 0, append(slices.Repeat([]Command{&ExtendLease{SecretHash: testHash(0), Principal: "p"}}, most),
			release, &ExtendLease{SecretHash: testHash(1), Principal: "p"}, &ExtendLease{SecretHash: testHash(0), Principal: "q"})...)
		tr.requireAccepted(results[most-1])
		tr.requireLimitRejection(limitLeaseWork, results[most])
		tr.requireAccepted(results[most+1]) // single-lock leases are not limited
		tr.requireAccepted(results[most+2]) // other principals are unaffected
		tr.requireAccepted(tr.apply(release))
	}
}

func TestReceiptsExpireLazilyInBatches(t *testing.T) {
	e := New(DefaultConfig(1))
	for n := range MaxBatchCommands + 1 {
		applyAfterDelay(e, 0, &ReleaseLease{SecretHash: testHash(n)})
	}
	_, due := e.NextDeadline()
	assert.False(t, due)
	applyAfterDelay(e, ReceiptRetention)
	assert.Equal(t, 1, e.requestReceipts.Len())
	applyAfterDelay(e, 0)
	assert.Empty(t, e.Usages())
}

func TestLeasesCostNoWorkUntilExpiry(t *testing.T) {
	c := newWorstCaseState(t, worstCaseStates["leases end at once"], 1000)
	due, _ := c.e.NextDeadline()
	require.Equal(t, time.Minute, due.Sub(c.now))
	compared := c.countComparisons()
	*compared = 0
	applyAfterDelay(c.e, time.Minute-1, &BecomeLeader{Node: "n2", Term: 1})
	assert.Zero(t, *compared)
}

func TestClientDescriptionSurvivesARetryAndARestore(t *testing.T) {
	e, lease := newEngineWithLeases(), newLeaseCommand(10, "/a")
	lease.Host, lease.ClientKind = "build-7", "deploy"
	open := &OpenSession{SecretHash: testHash(11), TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: "p"}
	open.Host, open.ClientKind = lease.Host, lease.ClientKind
	results := applyAfterDelay(e, 0, lease, open)
	ids := []SessionID{results[0].(*Leased).Session, results[1].(*Opened).Session}
	require.IsType(t, &Leased{}, applyAfterDelay(e, 0, newLeaseCommand(10, "/a"))[0], "a retry may come from another host")

	e, err := Restore(bytes.NewReader(encodeSnapshot(t, e)), Config{})
	require.NoError(t, err)
	for _, id := range ids {
		s, _ := e.Session(id)
		assert.Equal(t, "build-7", s.Host)
		assert.Equal(t, "deploy", s.ClientKind)
	}
}

func TestInlineGrantMatchesTreeIndex(t *testing.T) {
	lookups := func(s *session) (results []any) {
		add := func(values ...any) { results = append(results, values) }
		add(s.firstGrant())
		for token := range Token(4) {
			add(s.grantPath(token))
			add(maps.Collect(s.grantsFrom(token)))
		}
		for owner := range leaseOwner + 2 {
			for _, path := range []string{"/a", "/m", "/m-", "/m/a", "/m/b", "/m/b/c", "/m/c", "/z"} {
				add(s.findOwnerToken(owner, path))
				add(s.holdsLockOrderedAfter(owner, path), s.ownerHoldsAnyLock(owner))
				for _, intent := range []Mode{IntentShared, IntentExclusive} {
					add(s.countGrantsBelow(owner, intent, path), maps.Collect(s.ownerGrantsFrom(ownerGrantKey{owner, intent, path})))
				}
			}
		}
		return results
	}
	for _, m := range []Mode{Shared, Exclusive} {
		d := &testDriver{tb: t, e: newEngineWithSessions(t, 0)}
		request := newLeaseCommand(0, "/m/b")
		request.Mode = m
		d.mustApply(request)
		s, _ := d.e.findLease(request.SecretHash)
		require.Same(t, &emptySessionIndex, s.index)
		require.Same(t, &emptySessionProtocolState, s.sessionProtocolState)
		inline := lookups(s)
		require.Equal(t, 1, cow.Len(&s.mutableIndex().pathsByToken))
		require.Equal(t, lookups(s), inline)
	}
}
