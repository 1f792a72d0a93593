package engine

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/mode"
)

// commandsOfEveryKind returns one command of each kind, with every field set.
func commandsOfEveryKind() []Command {
	r := Request{Session: 1 << 40, Sequence: 300, AckedThrough: 200, EventsSeenThrough: Position{Index: 1 << 33, Ordinal: 129}}
	return []Command{
		&BecomeLeader{Node: "n1", Term: 3},
		&Tick{Term: 3},
		&OpenSession{SecretHash: [32]byte{1, 2, 31: 9}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p", Label: "ü"},
		&OpenSession{SecretHash: [32]byte{3}, TTL: MaxTTL, Grace: time.Hour, Principal: "p", EnclosingOwners: []EnclosingOwner{
			{Session: 7, Owner: 1}, {Session: 1 << 40, Owner: 9},
		}},
		&EndSession{r},
		&Unresponsive{Term: 3, Session: 4, HeartbeatAge: time.Second},
		&Alive{Term: 3, Session: 4},
		&ExpireSession{Term: 3, Session: 4},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Shared, Wait: WaitForever, Hold: time.Hour, LockDelay: time.Minute},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Exclusive, Wait: WaitTimeout(time.Minute)},
		&Acquire{
			Request: r, Owner: 2, Path: "/a/b", Mode: mode.Permit, Permits: 2, TotalPermits: 1 << 20, Priority: 7,
			AdditionalLocks: []LockRequest{{Path: "/a/c", Mode: Shared}, {Path: "/d", Mode: mode.Permit, Permits: 1, TotalPermits: 3}},
		},
		&SetRules{
			Request: r, Path: "/a", Hierarchy: SwitchOff, Policy: PolicyHybrid, DeadlockScheme: SchemeWaitDie, AgingStep: time.Minute, Seed: 1 << 60,
		},
		&Release{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50},
		&Cancel{Request: r, TargetSequence: 299},
		&Convert{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50, Mode: SharedIntentExclusive, Wait: WaitTimeout(time.Minute)},
		&SetValue{Request: r, Path: "/a/b", Token: 1 << 50, Data: "\x00\xffv", CheckVersion: true, IfVersion: 1 << 49, Ephemeral: true},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Exclusive, Persistent: true},
		&Revoke{Request: r, Path: "/a/b", Token: 1 << 50, Immediate: true},
		&Revoke{Request: r, Path: "/a/b", Token: 7, Reason: "the deployment is stuck"},
		&AckRevocation{Request: r, RevocationNumber: 1 << 50},
		&SetACL{Request: r, Version: 1 << 50, AllowLockout: true, ACL: authz.ACL{
			Rules:   []authz.Rule{{Principal: "o*", Path: "/", Permissions: authz.Admin}},
			Quotas:  []authz.Quota{{Principal: "*", Sessions: 1, Locks: 2, Waiters: 3, Watches: 4, Requests: 500}},
			Revoked: []authz.Revocation{{Principal: "p", IssuedBefore: 1 << 32}, {Principal: "q", Serial: "1f"}},
		}},
		&AcquireLease{
			SecretHash: [32]byte{4}, Principal: "p", Label: "l", Host: "h", ClientKind: "k",
			Path: "/b", Mode: Exclusive, AdditionalLocks: []LockRequest{{Path: "/a", Mode: Shared}},
			Wait: WaitForever, Priority: 7, Hold: time.Minute, LockDelay: 1, Data: "v", CheckVersion: true, IfVersion: 9,
		},
		&AcquireLease{SecretHash: [32]byte{5}, Path: "/p", Mode: mode.Permit, Permits: 2, TotalPermits: 3},
		&ExtendLease{SecretHash: [32]byte{5}, Principal: "p", Path: "/p", Token: 3, Hold: time.Minute, Nonce: 1 << 63, Adopter: 7},
		&ReleaseLease{SecretHash: [32]byte{5}, Principal: "p", Path: "/p", Token: 3},
		&RaiseClusterVersion{Term: 3, Version: 1},
		&SetACL{Request: r, ACL: authz.ACL{Quotas: []authz.Quota{{Principal: "*", Requests: 500, PriorityBelow: 300}}}},
		&Extend{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50, Hold: time.Minute},
		&ChangeKeys{SecretHash: [32]byte{6}, Principal: "p", Label: "l", Host: "h", IsRetry: true, Keys: []KeyChange{
			{Path: "/a", ExpectedToken: 3, ExpectedExpiry: 4, Action: KeyPut, Data: "v", Hold: time.Minute, Forced: true},
			{Path: "/b", ExpectedBlocked: true},
		}},
		&RequireRoutes{Federation: "f", Cluster: "a"},
		&InitRoutes{Request: r, Federation: "f", Cluster: "a"},
		&SetClusters{Request: r, Federation: "f", Clusters: routes.Clusters{
			{Name: "a", Epoch: 2, StateChanges: 3, Addresses: []string{"h"}, AddressRevision: 4},
		}},
		&SetRoutes{Request: r, Table: routes.Table{
			Federation: "f", Cluster: "a", LastToken: 9, Clusters: routes.Clusters{{Name: "a"}},
			Routes: routes.Routes{{Range: parseRange("/"), Cluster: "a", Version: 5}},
		}},
		&ActivateCluster{Request: r, OldClusterStopped: true, NewFederation: true, Token: 7, Table: routes.Table{
			Federation: "f", Cluster: "a", Clusters: routes.Clusters{{Name: "a", FormerAddresses: []string{"h"}}},
		}},
		&SpreadNamespace{Request: r, Path: "/a"},
		&Drain{Request: r, Range: parseRange("/a@16+8"), TargetCluster: "b", DrainNumber: 5, Timeout: 1, Writable: true},
		&TransferRange{Request: r, DrainNumber: 5, Digest: 6},
		&AcceptRange{Request: r, Range: parseRange("/a"), RouteVersion: 5, Digest: 6, CopyRequests: 7, AllowLoss: true},
		&RaiseRestoreTime{Request: r, RestoredAtMs: 5},
		&CopyValues{
			Request: r, Range: parseRange("/a"), FencingNumber: 5, Values: []CopiedValue{{Path: "/a", Data: "v", Version: 4, Principal: "p"}},
		},
		&TakePermits{Principal: "p", RequestHash: [32]byte{7}, Wait: WaitForever, Withdraw: true, Peek: true, Limits: []RateLimit{
			{Path: "/a", Key: "k", Rate: 2, Period: time.Second, Burst: 4, Cost: 3},
		}},
		&ResetLimiter{Principal: "p", RequestHash: [32]byte{8}, Path: "/a", Key: "k", PeriodMs: 1000},
		&StartRun{Principal: "p", Path: "/a", ID: "i", Token: 1, NonceHash: "n", Host: "h", StartTime: "t", Retry: true, RetentionMs: 5},
		&FinishRun{Principal: "p", Path: "/a", ID: "i", NonceHash: "n", Outcome: RunFailed},
		&DeleteRun{Principal: "p", Path: "/a", ID: "i", Token: 1},
		&CopyValues{Request: r, Range: parseRange("/a"), Values: []CopiedValue{
			{Kind: RecordLimiter, Path: "/a", ID: "1000/k", Bucket: &Bucket{Rate: 2, Period: time.Second, Used: 3, Fraction: 4}},
		}},
	}
}

func TestBatchRoundTrip(t *testing.T) {
	for _, c := range []struct {
		name  string
		batch Batch
	}{
		{"empty", Batch{Time: 5, Commands: []Command{}}},
		{"every kind", Batch{Time: MaxLogTime, Commands: commandsOfEveryKind()}},
	} {
		t.Run(c.name, func(t *testing.T) {
			data := AppendBatch([]byte("kept"), c.batch)
			require.Equal(t, "kept", string(data[:4]))
			got, err := DecodeBatch(data[4:])
			require.NoError(t, err)
			assert.Equal(t, c.batch, got)
		})
	}
}

// Future releases must be able to read existing logs, so this encoding cannot change.
func TestBatchFormatIsPinned(t *testing.T) {
	data := AppendBatch(nil, Batch{Time: 1000, Commands: []Command{
		&Tick{Term: 2},
		&Acquire{
			Request: Request{Session: 1, Sequence: 2, AckedThrough: 1}, Owner: 1, Path: "/a", Mode: Exclusive, Wait: WaitForever,
		},
	}})
	assert.Equal(t, "\x0a\xe8\x07\x02\x02\x02\x0a\x01\x02\x01\x00\x00\x01\x02/a\x05\x01\x00\x00\x00", string(data))
}

// After changing batchVersion, delete the golden file and run the test with -rewrite.
func TestCommandFormatsArePinned(t *testing.T) {
	const file = "testdata/commands.txt"
	var got []byte
	for _, c := range commandsOfEveryKind() {
		head, data := AppendBatch(nil, Batch{}), AppendBatch(nil, Batch{Commands: []Command{c}})
		got = fmt.Appendf(got, "%s: %x\n", c.Kind(), data[len(head):])
	}
	if _, err := os.Stat(file); err != nil && flag.Lookup("rewrite").Value.String() == "true" {
		require.NoError(t, os.WriteFile(file, got, 0o600))
	}
	want, err := os.ReadFile(file)
	require.NoError(t, err)
	assert.Equal(t, string(want), string(got))
}

func TestDecodeBatchRejectsCorruptInput(t *testing.T) {
	good := AppendBatch(nil, Batch{Time: 1000, Commands: commandsOfEveryKind()})
	for n := range good {
		_, err := DecodeBatch(good[:n])
		require.ErrorIs(t, err, ErrCorrupt, "cut at %d", n)
	}
	for _, c := range []struct {
		name string
		data string
		want error
	}{
		{"nothing", "", ErrCorrupt},
		{"newer version", "\x0b\x00\x00", ErrNewerVersion},
		{"lower version", "\x04\x00\x01\x02\x01", ErrNewerVersion},
		{"newer command", "\x0a\x00\x01\x63\x00", ErrNewerVersion},
		{"bytes after the end", "\x0a\x00\x00\x00", ErrCorrupt},
		{"long form of a number", "\x0a\x80\x00\x00", ErrCorrupt},
		{"overflowing number", "\x0a" + strings.Repeat("\xff", 10) + "\x02", ErrCorrupt},
		{"time beyond the end of time", "\x0a\x81\x80\x80\x80\x80\x80\x80\x80\x40\x00", ErrCorrupt},
		{"more commands than bytes", "\x0a\x00\xff\xff\xff\xff\x0f", ErrCorrupt},
		{"text longer than the bytes", "\x0a\x00\x01\x01\x01\xff\xff\xff\x0fn", ErrCorrupt},
		{"hash cut short", "\x0a\x00\x01\x03\x01\x02", ErrCorrupt},
		{"too many commands", "\x0a\x00\x81\x20" + strings.Repeat("\x02\x01", MaxBatchCommands+1), ErrCorrupt},
		{"event number of more than 32 bits", "\x0a\x00\x01\x06\x01\x01\x00\x00\x80\x80\x80\x80\x10", ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := DecodeBatch([]byte(c.data))
			require.ErrorIs(t, err, c.want)
		})
	}
	most := Batch{}
	for range MaxBatchCommands {
		most.Commands = append(most.Commands, &Tick{Term: 1})
	}
	_, err := DecodeBatch(AppendBatch(nil, most))
	require.NoError(t, err)
}

func TestDecodeAllocationIsBounded(t *testing.T) {
	for _, data := range []string{
		"\x03\x00\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
		"\x03\x00\x01\x01\x01\xff\xff\xff\xff\xff\xff\xff\xff\x7fn",
	} {
		allocated := testing.Benchmark(func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _ = DecodeBatch([]byte(data))
			}
		}).AllocedBytesPerOp()
		assert.Less(t, allocated, int64(4096))
	}
}

// FuzzDecodeBatch checks that any batch that decodes successfully re-encodes to the same bytes.
func FuzzDecodeBatch(f *testing.F) {
	f.Add(AppendBatch(nil, Batch{Time: 1000, Commands: commandsOfEveryKind()}))
	f.Add([]byte{})
	f.Add([]byte{batchVersion, 0, 0})
	f.Add(AppendBatch(nil, Batch{Commands: []Command{&Acquire{Source: newSource("a")}, &AcquireLease{Source: newSource("b")}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		batch, err := DecodeBatch(data)
		if err != nil {
			return
		}
		require.Equal(t, data, AppendBatch(nil, batch))
	})
}

// FuzzPoison checks that no decodable batch can crash a node, make replicas diverge or violate an
// invariant. The input is split into several entries.
func FuzzPoison(f *testing.F) {
	prelude := []Command{
		&BecomeLeader{Node: "n", Term: 1},
		&OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second},
		&OpenSession{SecretHash: [32]byte{2}, TTL: 3 * time.Second, Grace: time.Second},
		&Acquire{Request: Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/a", Mode: Exclusive, LockDelay: time.Second},
		&Acquire{Request: Request{Session: 2, Sequence: 1}, Owner: 1, Path: "/a", Mode: Shared, Wait: WaitForever},
		&Acquire{Request: Request{Session: 2, Sequence: 2}, Owner: 1, Path: "/b", Mode: Shared, Hold: time.Second},
	}
	f.Add(AppendBatch(nil, Batch{Time: 1000, Commands: commandsOfEveryKind()}), uint16(3))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: append(leaseCommands(), leaseCommands()...)}), uint16(0))
	f.Add(AppendBatch(nil, Batch{Time: MaxLogTime, Commands: leaseCommands()}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: append(keyCommands(2), keyCommands(2)...)}), uint16(0))
	f.Add(AppendBatch(nil, Batch{Time: MaxLogTime, Commands: keyCommands(2)}), uint16(2))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: recordCommands("")}), uint16(2))
	f.Add(AppendBatch(nil, Batch{Time: MaxLogTime, Commands: recordCommands("")}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: MaxLogTime, Commands: []Command{
		&Release{Request: Request{Session: 1, Sequence: 2}, Owner: 1, Path: "/a", Token: 1},
		&ExpireSession{Term: 1, Session: 2},
		&EndSession{Request{Session: 1, Sequence: 3}},
		&Cancel{Request: Request{Session: 2, Sequence: 3}, TargetSequence: 1},
	}}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: []Command{
		&Acquire{Request: Request{Session: 1, Sequence: 2}, Owner: 1, Path: "/b", Mode: Shared},
		&Convert{Request: Request{Session: 1, Sequence: 3}, Owner: 1, Path: "/b", Token: 3, Mode: Exclusive, Wait: WaitForever},
		&Convert{Request: Request{Session: 2, Sequence: 3}, Owner: 1, Path: "/b", Token: 2, Mode: IntentShared},
		&Release{Request: Request{Session: 1, Sequence: 4}, Owner: 1, Path: "/b", Token: 3},
	}}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: []Command{
		&SetValue{Request: Request{Session: 2, Sequence: 3}, Path: "/a", Token: 1, Data: "v", Ephemeral: true},
		&SetValue{Request: Request{Session: 1, Sequence: 2}, Path: "/c", Data: "v"},
		&SetValue{Request: Request{Session: 1, Sequence: 3}, Path: "/c", CheckVersion: true, IfVersion: 4},
		&Release{Request: Request{Session: 1, Sequence: 4}, Owner: 1, Path: "/a", Token: 1},
	}}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: []Command{
		&Acquire{Request: Request{Session: 1, Sequence: 2}, Owner: 1, Path: "/c", Mode: Exclusive, Persistent: true},
		&Revoke{Request: Request{Session: 2, Sequence: 3}, Path: "/a", Token: 1},
		&AckRevocation{Request: Request{Session: 1, Sequence: 3}, RevocationNumber: 1},
		&ExpireSession{Term: 1, Session: 1},
		&Revoke{Request: Request{Session: 2, Sequence: 4}, Path: "/c", Token: 3},
		&Revoke{Request: Request{Session: 2, Sequence: 5}, Path: "/b", Token: 2, Immediate: true},
	}}), uint16(1))
	f.Fuzz(func(t *testing.T, data []byte, cut uint16) {
		batch, err := DecodeBatch(data)
		if err != nil {
			return
		}
		limits := smallLimits()
		first, second := New(Config{Epoch: 1, Limits: limits}), New(Config{Epoch: 1, Limits: limits})
		for _, e := range []*Engine{first, second} {
			e.Apply(Entry{Index: 1, Term: 1, Batch: Batch{Commands: prelude}})
			for chunk := range chunkCommands(batch.Commands, int(cut%8)+1) {
				e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: batch.Time, Commands: chunk}})
				if e == first {
					require.NoError(t, e.CheckInvariants())
					e.View()
				}
			}
		}
		require.Equal(t, first.Digest(), second.Digest())
	})
}
