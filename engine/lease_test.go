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

func hashOf(n int) [32]byte { return [32]byte{byte(n), byte(n >> 8), byte(n >> 16), 31: 1} }

// leaseOf returns the nth lease request. It waits for the lock and has a one-minute TTL.
func leaseOf(n int, path string, and ...LockRequest) *AcquireLease {
	return &AcquireLease{
		SecretHash: hashOf(n), Principal: "p", Path: path, Mode: Exclusive, AdditionalLocks: and, Wait: WaitForever, Hold: time.Minute,
	}
}

// leaseCommands creates a lease in each state. Lease 0 holds two locks and a value, 1 is waiting, 2 is
// released, 3 is granted but unclaimed, and 4 was released before it arrived.
func leaseCommands() []Command {
	first := leaseOf(0, "/m", LockRequest{Path: "/l", Mode: Shared})
	first.Data, first.Label, first.LockDelay = "v", "l", time.Second
	return []Command{
		first, leaseOf(1, "/m"), leaseOf(2, "/n"), leaseOf(3, "/n"),
		&ReleaseLease{SecretHash: hashOf(2), Principal: "p"},
		&ReleaseLease{SecretHash: hashOf(4), Principal: "q"},
		&ExtendLease{SecretHash: hashOf(0), Principal: "p", Nonce: 1},
	}
}

// applyAfter advances log time by d and applies the commands.
func applyAfter(e *Engine, d time.Duration, commands ...Command) []Result {
	at := min(e.time+LogTime(d), MaxLogTime)
	return e.Apply(Entry{Index: e.index + 1, Term: max(e.term, 1), Batch: Batch{Time: at, Commands: commands}}).Results
}

// withLeases returns an engine that has applied leaseCommands.
func withLeases() *Engine {
	e := New(DefaultConfig(1))
	applyAfter(e, 0, &BecomeLeader{Node: "n", Term: 1})
	applyAfter(e, time.Second, leaseCommands()...)
	return e
}

// The golden file also pins request fingerprints and extension hashes, which must be stable for
// retries to work across an upgrade.
func TestSnapshotWithLeasesIsPinned(t *testing.T) {
	pinned(t, "testdata/snapshot_leases", withLeases())
}

// pinned compares a snapshot with a golden file. After changing snapshotVersion, delete the file and
// run the test with -rewrite.
func pinned(t *testing.T, file string, want *Engine) {
	t.Helper()
	if _, err := os.Stat(file); err != nil && flag.Lookup("rewrite").Value.String() == "true" {
		require.NoError(t, os.WriteFile(file, snapshot(t, want), 0o600))
	}
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, data, snapshot(t, want))
	require.Equal(t, data, reseal(data))
	e, err := Restore(bytes.NewReader(data), Config{})
	require.NoError(t, err)
	require.Equal(t, want.Digest(), e.Digest())
}

func TestCorruptLeasesAreRejectedOrValid(t *testing.T) {
	searchesLong(t)
	rejectedOrSound(t, withLeases(), func(*Engine) []Command {
		return slices.Concat([]Command{&ReleaseLease{SecretHash: hashOf(0)}}, leaseCommands())
	})
}

// rejectedOrSound corrupts each byte of a snapshot in turn, and applies commands to any state that
// still restores.
func rejectedOrSound(t *testing.T, whole *Engine, commands func(*Engine) []Command) {
	t.Helper()
	good := snapshot(t, whole)
	for i, b := range good {
		for _, other := range []byte{b + 1, b - 1, 0} {
			data := bytes.Clone(good)
			data[i] = other
			e, err := Restore(bytes.NewReader(reseal(data)), Config{})
			if err != nil {
				continue
			}
			for _, c := range commands(e) {
				applyAfter(e, time.Second, c)
				require.NoError(t, e.CheckInvariants(), "byte %d is %d", i, other)
			}
			applyAfter(e, time.Hour)
			require.NoError(t, e.CheckInvariants(), "byte %d is %d", i, other)
		}
	}
}

// Any client can create a maximum-size receipt. Miscounting its memory would make the snapshot
// impossible to restore.
func TestLongestReceiptIsRestored(t *testing.T) {
	tr := newTrial(t, nil)
	tr.fine(tr.do(&SetACL{
		Request: tr.request(1),
		ACL:     authz.List{Rules: []authz.Rule{{Principal: "p", Path: "/", Permissions: authz.Admin}}},
	}))
	c := leaseOf(0, "/"+strings.Repeat("x", lockpath.MaxBytes-1))
	c.Principal = "stranger"
	require.Equal(t, ReasonForbidden, tr.do(c).(*Rejected).Reason)
	require.LessOrEqual(t, tr.UsageOf("stranger").MemoryBytes, leaseBytes, "the memory reserved for a lease covers its receipt")
	_, err := Restore(bytes.NewReader(snapshot(t, tr.Engine)), Config{})
	require.NoError(t, err)
}

func TestOldEpochLeasesKeptForFullHold(t *testing.T) {
	e := withLeases()
	applyAfter(e, ClaimWithin-1)
	e = renewed(t, e, 2)
	results := applyAfter(e, time.Minute-1, leaseOf(3, "/n"), &ExtendLease{SecretHash: hashOf(0)})
	assert.Equal(t, "[rejected (lease ended) broken rejected (lease ended) broken]", fmt.Sprint(results))
	assert.EqualValues(t, 3, e.Counts().Grants, "their callers may have claimed and extended them since")
	assert.IsType(t, &Done{}, applyAfter(e, 0, &ReleaseLease{SecretHash: hashOf(3)})[0])
	applyAfter(e, 1)
	assert.Zero(t, e.Counts().Leases)
}

func TestFullMemoryRejectsOnlyNewLeases(t *testing.T) {
	tr := newTrial(t, func(l *Limits) { l.Locks = 2 })
	tr.fine(tr.do(leaseOf(0, "/a")))
	for n := range int(tr.limits.Memory() / receiptBytes) {
		tr.do(&ReleaseLease{SecretHash: hashOf(100 + n), Principal: "q"})
	}
	tr.rejected(limitMemory, tr.do(&ReleaseLease{SecretHash: hashOf(1), Principal: "r"}))
	tr.rejected(limitMemory, tr.do(leaseOf(1, "/b")))
	extended := tr.at(time.Second, &ExtendLease{SecretHash: hashOf(0), Principal: "p", Nonce: 1})
	tr.fine(extended)
	assert.Equal(t, time.Minute, extended.(*Leased).HoldRemaining)
	tr.fine(tr.do(&ReleaseLease{SecretHash: hashOf(0), Principal: "p"}))
	tr.fine(tr.at(ReceiptsKept, leaseOf(1, "/b")))
}

func TestLimitLeaseLockChanges(t *testing.T) {
	for levels, most := range map[int]int{1: 33, lockpath.MaxSegments - 1: 5} {
		tr := newTrial(t, nil)
		above := strings.Repeat("/d", levels)
		many := leaseOf(0, above+"/first")
		for i := range MaxLocksAtOnce - 1 {
			many.AdditionalLocks = append(many.AdditionalLocks, LockRequest{Path: fmt.Sprint(above, "/", i), Mode: Shared})
		}
		tr.fine(tr.do(many))
		tr.fine(tr.do(leaseOf(1, above+"/single")))
		release := &ReleaseLease{SecretHash: hashOf(0), Principal: "p"}
		results := applyAfter(tr.Engine, 0, append(slices.Repeat([]Command{&ExtendLease{SecretHash: hashOf(0), Principal: "p"}}, most),
			release, &ExtendLease{SecretHash: hashOf(1), Principal: "p"}, &ExtendLease{SecretHash: hashOf(0), Principal: "q"})...)
		tr.fine(results[most-1])
		tr.rejected(limitAtOnce, results[most])
		tr.fine(results[most+1]) // single-lock leases are not limited
		tr.fine(results[most+2]) // other principals are unaffected
		tr.fine(tr.do(release))
	}
}

func TestReceiptsExpireLazilyInBatches(t *testing.T) {
	e := New(DefaultConfig(1))
	for n := range MaxBatchCommands + 1 {
		applyAfter(e, 0, &ReleaseLease{SecretHash: hashOf(n)})
	}
	_, due := e.NextDue()
	assert.False(t, due)
	applyAfter(e, ReceiptsKept)
	assert.Equal(t, 1, e.receipts.Len())
	applyAfter(e, 0)
	assert.Empty(t, e.Usages())
}

func TestLeasesCostNoWorkUntilExpiry(t *testing.T) {
	c := newLoaded(t, worstStates["leases end at once"], 1000)
	due, _ := c.e.NextDue()
	require.Equal(t, time.Minute, due.Sub(c.now))
	compared := c.countLookUps()
	*compared = 0
	applyAfter(c.e, time.Minute-1, &BecomeLeader{Node: "n2", Term: 1})
	assert.Zero(t, *compared)
}

func TestClientDescriptionSurvivesARetryAndARestore(t *testing.T) {
	e, lease := withLeases(), leaseOf(10, "/a")
	lease.Host, lease.ClientKind = "build-7", "deploy"
	open := &OpenSession{SecretHash: hashOf(11), TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: "p"}
	open.Host, open.ClientKind = lease.Host, lease.ClientKind
	results := applyAfter(e, 0, lease, open)
	ids := []SessionID{results[0].(*Leased).Session, results[1].(*Opened).Session}
	require.IsType(t, &Leased{}, applyAfter(e, 0, leaseOf(10, "/a"))[0], "a retry may come from another host")

	e, err := Restore(bytes.NewReader(snapshot(t, e)), Config{})
	require.NoError(t, err)
	for _, id := range ids {
		s, _ := e.Session(id)
		assert.Equal(t, "build-7", s.Host)
		assert.Equal(t, "deploy", s.ClientKind)
	}
}

func TestInlineGrantMatchesTheTrees(t *testing.T) {
	lookups := func(s *session) (results []any) {
		add := func(values ...any) { results = append(results, values) }
		add(s.firstGrant())
		for token := range Token(4) {
			add(s.grantPath(token))
			add(maps.Collect(s.grantsFrom(token)))
		}
		for owner := range leaseOwner + 2 {
			for _, path := range []string{"/a", "/m", "/m-", "/m/a", "/m/b", "/m/b/c", "/m/c", "/z"} {
				add(s.holds(owner, path))
				add(s.holdsBehind(owner, path), s.holdsAnything(owner))
				for _, intent := range []Mode{IntentShared, IntentExclusive} {
					add(s.below(owner, intent, path), maps.Collect(s.ownedFrom(ownKey{owner, intent, path})))
				}
			}
		}
		return results
	}
	for _, m := range []Mode{Shared, Exclusive} {
		d := &testDriver{tb: t, e: openSessions(t, 0)}
		request := leaseOf(0, "/m/b")
		request.Mode = m
		d.do(request)
		s, _ := d.e.findLease(request.SecretHash)
		require.Same(t, &emptySessionIndex, s.own)
		require.Same(t, &noClientState, s.clientState)
		inline := lookups(s)
		require.Equal(t, 1, cow.Len(&s.growing().byToken))
		require.Equal(t, lookups(s), inline)
	}
}
