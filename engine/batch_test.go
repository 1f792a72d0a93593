package engine

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/mode"
)

// everyCommand returns one command of each kind, with every field set.
func everyCommand() []Command {
	r := Request{Session: 1 << 40, Sequence: 300, AckedThrough: 200, SeenThrough: Position{Index: 1 << 33, N: 129}}
	return []Command{
		&BecomeLeader{Node: "n1", Term: 3},
		&Tick{Term: 3},
		&OpenSession{SecretHash: [32]byte{1, 2, 31: 9}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p", Label: "ü"},
		&OpenSession{SecretHash: [32]byte{3}, TTL: MaxTTL, Grace: time.Hour, Principal: "p", Outers: []Outer{
			{Session: 7, Owner: 1}, {Session: 1 << 40, Owner: 9},
		}},
		&EndSession{r},
		&Unresponsive{Term: 3, Session: 4, Observed: time.Second},
		&Alive{Term: 3, Session: 4},
		&ExpireSession{Term: 3, Session: 4},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Shared, Wait: WaitForever, Hold: time.Hour, Delay: time.Minute},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Exclusive, Wait: Waiting(time.Minute)},
		&Acquire{
			Request: r, Owner: 2, Path: "/a/b", Mode: mode.Permit, Permits: 2, Of: 1 << 20, Priority: 7,
			And: []LockRequest{{Path: "/a/c", Mode: Shared}, {Path: "/d", Mode: mode.Permit, Permits: 1, Of: 3}},
		},
		&SetRules{Request: r, Path: "/a", Hierarchy: Off, Policy: Hybrid, Scheme: WaitDie, Step: time.Minute, Seed: 1 << 60},
		&Release{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50},
		&Cancel{Request: r, Target: 299},
		&Convert{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50, Mode: SharedIntentExclusive, Wait: Waiting(time.Minute)},
		&SetValue{Request: r, Path: "/a/b", Token: 1 << 50, Data: "\x00\xffv", Checked: true, Version: 1 << 49, Ephemeral: true},
		&Acquire{Request: r, Owner: 2, Path: "/a/b", Mode: Exclusive, Persistent: true},
		&Revoke{Request: r, Path: "/a/b", Token: 1 << 50, Now: true},
		&Revoke{Request: r, Path: "/a/b", Token: 7, Reason: "the deployment is stuck"},
		&RevocationSeen{Request: r, Number: 1 << 50},
		&SetACL{Request: r, Version: 1 << 50, AllowLockout: true, List: authz.List{
			Rules:   []authz.Rule{{Principal: "o*", Path: "/", Permissions: authz.Admin}},
			Quotas:  []authz.Quota{{Principal: "*", Sessions: 1, Locks: 2, Waiters: 3, Watches: 4, Requests: 500}},
			Revoked: []authz.Revoked{{Principal: "p", Before: 1 << 32}, {Principal: "q", Serial: "1f"}},
		}},
		&AcquireLease{
			SecretHash: [32]byte{4}, Principal: "p", Label: "l", Host: "h", ClientKind: "k",
			Path: "/b", Mode: Exclusive, And: []LockRequest{{Path: "/a", Mode: Shared}},
			Wait: WaitForever, Priority: 7, Hold: time.Minute, Delay: 1, Data: "v", Checked: true, Version: 9,
		},
		&AcquireLease{SecretHash: [32]byte{5}, Path: "/p", Mode: mode.Permit, Permits: 2, Of: 3},
		&ExtendLease{SecretHash: [32]byte{5}, Principal: "p", Path: "/p", Token: 3, Hold: time.Minute, Nonce: 1 << 63, Adopter: 7},
		&ReleaseLease{SecretHash: [32]byte{5}, Principal: "p", Path: "/p", Token: 3},
		&RaiseClusterVersion{Term: 3, Version: 1},
		&SetACL{Request: r, List: authz.List{Quotas: []authz.Quota{{Principal: "*", Requests: 500, PriorityBelow: 300}}}},
		&Extend{Request: r, Owner: 2, Path: "/a/b", Token: 1 << 50, Hold: time.Minute},
		&ChangeKeys{SecretHash: [32]byte{6}, Principal: "p", Label: "l", Host: "h", IsRetry: true, Keys: []KeyChange{
			{Path: "/a", Token: 3, Until: 4, Action: KeyPut, Data: "v", Hold: time.Minute, Forced: true}, {Path: "/b", Blocked: true},
		}},
		&RequireRoutes{Federation: "f", Cluster: "a"},
		&InitRoutes{Request: r, Federation: "f", Cluster: "a"},
		&SetClusters{Request: r, Federation: "f", Clusters: routes.Clusters{
			{Name: "a", Epoch: 2, Stage: 3, Addresses: []string{"h"}, Revision: 4},
		}},
		&SetRoutes{Request: r, Table: routes.Table{
			Federation: "f", Cluster: "a", Counter: 9, Clusters: routes.Clusters{{Name: "a"}},
			Routes: routes.Routes{{Range: rangeOf("/"), Cluster: "a", Number: 5}},
		}},
		&ActivateCluster{Request: r, OldClusterStopped: true, First: true, Token: 7, Table: routes.Table{
			Federation: "f", Cluster: "a", Clusters: routes.Clusters{{Name: "a", FormerAddresses: []string{"h"}}},
		}},
		&Spread{Request: r, Path: "/a"},
		&Drain{Request: r, Range: rangeOf("/a@16+8"), To: "b", Number: 5, For: 1},
		&TransferRange{Request: r, Number: 5, Digest: 6},
		&AcceptRange{Request: r, Range: rangeOf("/a"), Number: 5, Digest: 6, Recopies: 7, AllowLoss: true},
		&CopyValues{Request: r, Range: rangeOf("/a"), Number: 5, Values: []CopiedValue{{Path: "/a", Data: "v", Version: 4, Principal: "p"}}},
		&TakePermits{Principal: "p", RequestHash: [32]byte{7}, Wait: WaitForever, Withdraw: true, Limits: []RateLimit{
			{Path: "/a", Key: "k", Rate: 2, Period: time.Second, Burst: 4, Cost: 3},
		}},
		&ResetLimiter{Principal: "p", RequestHash: [32]byte{8}, Path: "/a", Key: "k"},
		&StartRun{Principal: "p", Path: "/a", ID: "i", Token: 1, NonceHash: "n", Host: "h", StartTime: "t", Retry: true, RetentionMs: 5},
		&FinishRun{Principal: "p", Path: "/a", ID: "i", NonceHash: "n", Outcome: RunFailed},
		&DeleteRun{Principal: "p", Path: "/a", ID: "i", Token: 1},
		&CopyValues{Request: r, Range: rangeOf("/a"), Values: []CopiedValue{
			{Kind: RecordLimiter, Path: "/a", ID: "k", Bucket: &Bucket{Rate: 2, Period: time.Second, Used: 3, Fraction: 4}},
		}},
	}
}

func TestBatchesComeBack(t *testing.T) {
	for _, c := range []struct {
		name  string
		batch Batch
	}{
		{"empty", Batch{Time: 5, Commands: []Command{}}},
		{"every kind", Batch{Time: MaxLogTime, Commands: everyCommand()}},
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

// Logs outlive programs, so these bytes must stay readable.
func TestBatchFormatIsPinned(t *testing.T) {
	data := AppendBatch(nil, Batch{Time: 1000, Commands: []Command{
		&Tick{Term: 2},
		&Acquire{
			Request: Request{Session: 1, Sequence: 2, AckedThrough: 1}, Owner: 1, Path: "/a", Mode: Exclusive, Wait: WaitForever,
		},
	}})
	assert.Equal(t, "\x07\xe8\x07\x02\x02\x02\x0a\x01\x02\x01\x00\x00\x01\x02/a\x05\x01\x00\x00\x00", string(data))
}

func TestCommandFormatsArePinned(t *testing.T) {
	want := []string{
		"0103026e3100",
		"0203",
		"0301020000000000000000000000000000000000000000000000000000000000098090dfc04a80a0d9e61d017002c3bc000000",
		"0303000000000000000000000000000000000000000000000000000000000000008080f89492a5278080c58bc6d101017000000002070180808080802009",
		"06808080808020ac02c80180808080208101",
		"07030480a8d6b907",
		"080304",
		"090304",
		"0a808080808020ac02c8018080808020810102042f612f6203018080c58bc6d10180e0ba84bf0300",
		"0a808080808020ac02c8018080808020810102042f612f620580e0ba84bf03000000",
		"0a808080808020ac02c8018080808020810102042f612f62060000000100028080400702042f612f63030000022f64060103",
		"14808080808020ac02c80180808080208101022f6102030380e0ba84bf03808080808080808010",
		"0b808080808020ac02c8018080808020810102042f612f628080808080808002",
		"0c808080808020ac02c80180808080208101ab02",
		"0d808080808020ac02c8018080808020810102042f612f6280808080808080020480e0ba84bf03",
		"0e808080808020ac02c80180808080208101042f612f6280808080808080020300ff7601808080808080800101",
		"0a808080808020ac02c8018080808020810102042f612f6205000000010100000000",
		"10808080808020ac02c80180808080208101042f612f6280808080808080020100",
		"10808080808020ac02c80180808080208101042f612f62070017746865206465706c6f796d656e7420697320737475636b",
		"11808080808020ac02c801808080802081018080808080808002",
		"15808080808020ac02c801808080802081010001026f2a012f1001012a0001020304f403000000020170008080808020017102316600808080808080800201",
		"1804000000000000000000000000000000000000000000000000000000000000000170016c0168016b022f6205000001022f61030000010780e0ba84bf030201760109",
		"18050000000000000000000000000000000000000000000000000000000000000000000000022f700602030000000000000000",
		"1905000000000000000000000000000000000000000000000000000000000000000170022f700380e0ba84bf038080808080808080800107",
		"1a05000000000000000000000000000000000000000000000000000000000000000170022f700300",
		"160301",
		"15808080808020ac02c80180808080208101000001012a0000000000f403ac020000000000",
		"17808080808020ac02c8018080808020810102042f612f62808080808080800280e0ba84bf03",
		"1b06000000000000000000000000000000000000000000000000000000000000000170016c016802022f6103080001017680e0ba84bf0301022f620000010000000001",
		"1c01660161",
		"1d808080808020ac02c8018080808020810101660161",
		"1e808080808020ac02c801808080802081010166010161020304010168",
		"1f808080808020ac02c801808080802081010166016100090101610000000001012f000001610501",
		"20808080808020ac02c80180808080208101022f61",
		"21808080808020ac02c80180808080208101022f61100801620502",
		"22808080808020ac02c801808080802081010506",
		"23808080808020ac02c80180808080208101022f6100000501022f61017604017000000000000000",
		"240170070000000000000000000000000000000000000000000000000000000000000001022f61016b0280a8d6b90704030101",
		"2501700800000000000000000000000000000000000000000000000000000000000000022f61016b",
		"260170022f61016901016e01680174010005",
		"270170022f610169016e03",
		"280170022f6101690100",
		"23808080808020ac02c80180808080208101022f6100000001022f6100000001016b010280a8d6b907030400000000",
	}
	for i, c := range everyCommand() {
		head, data := AppendBatch(nil, Batch{}), AppendBatch(nil, Batch{Commands: []Command{c}})
		assert.Equal(t, want[i], hex.EncodeToString(data[len(head):]), "%s", c.Kind())
	}
}

func TestDecodeBatchRejectsDamage(t *testing.T) {
	good := AppendBatch(nil, Batch{Time: 1000, Commands: everyCommand()})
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
		{"newer version", "\x08\x00\x00", ErrVersion},
		{"obsolete version", "\x04\x00\x01\x02\x01", ErrObsolete},
		{"newer command", "\x07\x00\x01\x63\x00", ErrVersion},
		{"bytes after the end", "\x07\x00\x00\x00", ErrCorrupt},
		{"long form of a number", "\x07\x80\x00\x00", ErrCorrupt},
		{"overflowing number", "\x07" + strings.Repeat("\xff", 10) + "\x02", ErrCorrupt},
		{"time beyond the end of time", "\x07\x81\x80\x80\x80\x80\x80\x80\x80\x40\x00", ErrCorrupt},
		{"more commands than bytes", "\x07\x00\xff\xff\xff\xff\x0f", ErrCorrupt},
		{"text longer than the bytes", "\x07\x00\x01\x01\x01\xff\xff\xff\x0fn", ErrCorrupt},
		{"hash cut short", "\x07\x00\x01\x03\x01\x02", ErrCorrupt},
		{"too many commands", "\x07\x00\x81\x20" + strings.Repeat("\x02\x01", MaxBatchCommands+1), ErrCorrupt},
		{"event number of more than 32 bits", "\x07\x00\x01\x06\x01\x01\x00\x00\x80\x80\x80\x80\x10", ErrCorrupt},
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

func TestDecodingAllocatesOnlyWhatIsThere(t *testing.T) {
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

// FuzzDecodeBatch checks that every batch that decodes has the same bytes when it is encoded again.
func FuzzDecodeBatch(f *testing.F) {
	f.Add(AppendBatch(nil, Batch{Time: 1000, Commands: everyCommand()}))
	f.Add([]byte{})
	f.Add([]byte{batchVersion, 0, 0})
	f.Add(AppendBatch(nil, Batch{Commands: []Command{&Acquire{Source: sourceOf("a")}, &AcquireLease{Source: sourceOf("b")}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		batch, err := DecodeBatch(data)
		if err != nil {
			return
		}
		require.Equal(t, data, AppendBatch(nil, batch))
	})
}

// FuzzPoison checks that no committed batch of a known version stops a node, that replicas agree on
// its effects, and that the state satisfies all invariants. data is split into several entries.
func FuzzPoison(f *testing.F) {
	prelude := []Command{
		&BecomeLeader{Node: "n", Term: 1},
		&OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second},
		&OpenSession{SecretHash: [32]byte{2}, TTL: 3 * time.Second, Grace: time.Second},
		&Acquire{Request: Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/a", Mode: Exclusive, Delay: time.Second},
		&Acquire{Request: Request{Session: 2, Sequence: 1}, Owner: 1, Path: "/a", Mode: Shared, Wait: WaitForever},
		&Acquire{Request: Request{Session: 2, Sequence: 2}, Owner: 1, Path: "/b", Mode: Shared, Hold: time.Second},
	}
	f.Add(AppendBatch(nil, Batch{Time: 1000, Commands: everyCommand()}), uint16(3))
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
		&Cancel{Request: Request{Session: 2, Sequence: 3}, Target: 1},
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
		&SetValue{Request: Request{Session: 1, Sequence: 3}, Path: "/c", Checked: true, Version: 4},
		&Release{Request: Request{Session: 1, Sequence: 4}, Owner: 1, Path: "/a", Token: 1},
	}}), uint16(1))
	f.Add(AppendBatch(nil, Batch{Time: 1, Commands: []Command{
		&Acquire{Request: Request{Session: 1, Sequence: 2}, Owner: 1, Path: "/c", Mode: Exclusive, Persistent: true},
		&Revoke{Request: Request{Session: 2, Sequence: 3}, Path: "/a", Token: 1},
		&RevocationSeen{Request: Request{Session: 1, Sequence: 3}, Number: 1},
		&ExpireSession{Term: 1, Session: 1},
		&Revoke{Request: Request{Session: 2, Sequence: 4}, Path: "/c", Token: 3},
		&Revoke{Request: Request{Session: 2, Sequence: 5}, Path: "/b", Token: 2, Now: true},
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
			for chunk := range chunks(batch.Commands, int(cut%8)+1) {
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
