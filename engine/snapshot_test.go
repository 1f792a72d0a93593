package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
)

func newPopulatedEngine(t require.TestingT) *Engine {
	limits := smallLimits()
	limits.Locks, limits.WaitsPerSession, limits.LocksPerSession = 10, 10, 10
	e := New(Config{Epoch: 7, Limits: limits})
	q := map[SessionID]uint64{}
	h := func(id SessionID) Request {
		q[id]++
		return Request{Session: id, Sequence: q[id]}
	}
	apply := func(at time.Duration, commands ...Command) {
		for _, r := range e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: LogTime(at), Commands: commands}}).Results {
			rejected, bad := r.(*Rejected)
			require.False(t, bad && rejected.Reason == ReasonInvalid, "%v", r)
		}
	}
	apply(0, &BecomeLeader{Node: "n1", Term: 1})
	for i := range 3 {
		apply(0, &OpenSession{SecretHash: [32]byte{byte(i + 1)}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p", Label: "l"})
	}
	apply(1,
		&Acquire{Request: h(1), Owner: 1, Path: "/a", Mode: Exclusive, Hold: time.Hour, LockDelay: time.Minute},
		&Acquire{Request: h(2), Owner: 1, Path: "/a", Mode: Shared, Wait: WaitTimeout(time.Hour), LockDelay: time.Second},
		&Acquire{Request: h(2), Owner: 2, Path: "/a", Mode: Exclusive, Wait: WaitForever, Hold: time.Second},
		&Acquire{Request: h(3), Owner: 1, Path: "/b", Mode: Shared},
		&Acquire{Request: h(2), Owner: 3, Path: "/b", Mode: Shared},
		&Acquire{Request: h(3), Owner: 1, Path: "/c", Mode: Exclusive, Hold: time.Second, LockDelay: time.Hour},
		&Acquire{Request: h(2), Owner: 4, Path: "/c", Mode: Exclusive, Wait: WaitTimeout(time.Hour)},
		&Acquire{Request: h(1), Owner: 1, Path: "/b", Mode: Exclusive},
		&Release{Request: h(2), Owner: 3, Path: "/b", Token: 3},
		&Cancel{Request: h(2), TargetSequence: 40},
		&Cancel{Request: h(2), TargetSequence: 2},
		&Unresponsive{Term: 1, Session: 2, HeartbeatAge: time.Second},
		&SetValue{Request: h(3), Path: "/v", Data: "kept"},
	)
	apply(2*time.Second, &Tick{Term: 1})
	for i := range 4 {
		apply(3*time.Second, &Acquire{
			Request: Request{Session: 1, Sequence: uint64(10 + i), AckedThrough: 4},
			Owner:   9, Path: fmt.Sprintf("/d/%d", i), Mode: Exclusive,
		})
	}
	apply(4*time.Second, &ExpireSession{Term: 1, Session: 1})
	require.NoError(t, e.CheckInvariants())
	require.Positive(t, cow.Len(&e.endingSessions), "a session is half freed")
	return e
}

func newEngineWithACL(t require.TestingT) *Engine {
	e := newPopulatedEngine(t)
	list := authz.ACL{
		Rules:   []authz.Rule{{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "t*", Path: "/t", Permissions: authz.Value}},
		Quotas:  []authz.Quota{{Principal: "*", Sessions: 100, Requests: 5}},
		Revoked: []authz.Revocation{{Principal: "t", IssuedBefore: 1 << 30}},
	}
	out := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time(), Commands: []Command{
		&SetACL{Request: Request{Session: 3, Sequence: 20}, ACL: list},
		&OpenSession{SecretHash: [32]byte{9}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"},
		&SetACL{Request: Request{Session: 2, Sequence: 20}, ACL: list},
	}}})
	_, version := e.ACL()
	require.EqualValues(t, 1, version, "%v", out.Results)
	return e
}

func TestSnapshotRestoresPermissions(t *testing.T) {
	e := newEngineWithACL(t)
	data := encodeSnapshot(t, e)
	got, err := Restore(bytes.NewReader(data), Config{})
	require.NoError(t, err)
	require.Equal(t, data, encodeSnapshot(t, got))
	require.Equal(t, e.Digest(), got.Digest())
	require.Equal(t, data, recomputeChecksums(data))
}

// raiseVersionAndAddOrphans returns an engine with a raised cluster version and some orphans.
func raiseVersionAndAddOrphans(t require.TestingT, e *Engine) *Engine {
	e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time(), Commands: []Command{
		&RaiseClusterVersion{Term: 1, Version: MaxClusterVersion},
	}}})
	r := Request{Session: 3, Sequence: 30}
	again := r
	again.Sequence++
	e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time(), Commands: []Command{
		&SetValue{Request: r, Path: "/v", Data: "new"}, &SetRules{Request: again, Path: "/r", Policy: PolicyPriority},
	}}})
	require.Equal(t, 4, cow.Len(&e.orphanCreators))
	return e
}

func TestSnapshotRestoresClusterVersion(t *testing.T) {
	for _, e := range []*Engine{newPopulatedEngine(t), newEngineWithACL(t)} {
		data := encodeSnapshot(t, raiseVersionAndAddOrphans(t, e))
		got, err := Restore(bytes.NewReader(data), Config{})
		require.NoError(t, err)
		require.Equal(t, MaxClusterVersion, got.ClusterVersion())
		require.Equal(t, e.Digest(), got.Digest())
		require.Equal(t, data, encodeSnapshot(t, got))
		require.Equal(t, data, recomputeChecksums(data))

		e.clusterVersion++
		_, err = Restore(bytes.NewReader(encodeSnapshot(t, e)), Config{})
		require.ErrorIs(t, err, ErrNewerVersion)
	}
}

func TestUnknownClusterVersionsStopTheNode(t *testing.T) {
	_, err := DecodeBatch(AppendBatch(nil, Batch{Commands: []Command{&RaiseClusterVersion{Term: 1, Version: MaxClusterVersion + 1}}}))
	require.ErrorIs(t, err, ErrNewerVersion)
}

func TestSnapshotRoundTrip(t *testing.T) {
	e := newPopulatedEngine(t)
	data := encodeSnapshot(t, e)
	for name, r := range map[string]io.Reader{
		"at once":       bytes.NewReader(data),
		"byte by byte":  iotest.OneByteReader(bytes.NewReader(data)),
		"end with data": iotest.DataErrReader(bytes.NewReader(data)),
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Restore(r, Config{Epoch: 7, Limits: e.Limits()})
			require.NoError(t, err)
			require.Equal(t, data, encodeSnapshot(t, got))
			require.Equal(t, e.Digest(), got.Digest())
			assert.Equal(t, e.Counts(), got.Counts())
			assert.Equal(t, []any{e.Index(), e.Term(), e.Time(), e.Epoch(), e.Leadership(), e.LastToken()},
				[]any{got.Index(), got.Term(), got.Time(), got.Epoch(), got.Leadership(), got.LastToken()})
		})
	}
}

// The file contains all kinds of records and all rare features: revocations, permits, conversions,
// lock delays, values, persistent grants and a deadlock.
func TestSnapshotFormatIsPinned(t *testing.T) {
	s := newScenario(t)
	for line := range strings.Lines(`leader n1
		raise to=1
		open a
		open b
		open c
		rules a /d deadlocks=detect
		acquire a /revoked
		revoke b /revoked token=1
		acquire a /converted shared
		acquire b /converted shared owner=2
		convert b /converted owner=2 token=3 to=exclusive wait=forever
		acquire a /permits permits=2/5
		acquire c /delayed delay=1m
		acquire c /persistent persistent
		set c /value to=v
		expire c
		acquire a /d/1
		acquire b /d/2
		acquire a /d/2 wait=forever
		open inner principal=a inside=a`) {
		require.NotContains(t, s.apply(s.parseCommand(parseDirective(t, line))), "rejected", line)
	}
	require.Contains(t, s.apply(s.parseCommand(parseDirective(t, "acquire b /d/1 wait=forever"))), "deadlock")
	requireGoldenSnapshot(t, "testdata/snapshot_sessions", s.engine)
}

func TestRestoreAdoptsOrVerifiesConfig(t *testing.T) {
	e := newPopulatedEngine(t)
	data := encodeSnapshot(t, e)
	other := e.Limits()
	other.Locks++
	for _, c := range []struct {
		name string
		cfg  Config
		want error
	}{
		{"whatever the snapshot says", Config{}, nil},
		{"the same", Config{Epoch: 7, Limits: e.Limits()}, nil},
		{"another epoch", Config{Epoch: 8}, ErrEpochMismatch},
		{"other limits", Config{Limits: other}, ErrLimitsMismatch},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := Restore(bytes.NewReader(data), c.cfg)
			require.ErrorIs(t, err, c.want)
			if c.want == nil {
				require.Equal(t, e.Limits(), got.Limits())
			}
		})
	}
}

func TestRestoreRejectsEveryDamagedByte(t *testing.T) {
	data := encodeSnapshot(t, newPopulatedEngine(t))
	for i := range data {
		damaged := bytes.Clone(data)
		damaged[i] ^= 0x10
		_, err := Restore(bytes.NewReader(damaged), Config{})
		want := ErrCorrupt
		if i == len(snapshotMagic) || i == len(snapshotMagic)+2 { // the format version and the cluster version
			want = ErrNewerVersion
		}
		require.ErrorIs(t, err, want, "byte %d", i)
	}
	for n := range data {
		_, err := Restore(bytes.NewReader(data[:n]), Config{})
		require.ErrorIs(t, err, ErrCorrupt, "cut at %d", n)
	}
	_, err := Restore(bytes.NewReader(append(data, 0)), Config{})
	require.ErrorIs(t, err, ErrCorrupt, "a byte more")
}

func TestRestoreReturnsTheReadersError(t *testing.T) {
	data := encodeSnapshot(t, newPopulatedEngine(t))
	broken := errors.New("the disk is gone")
	for _, n := range []int{0, 3, 20, len(data) - 2} {
		_, err := Restore(io.MultiReader(bytes.NewReader(data[:n]), iotest.ErrReader(broken)), Config{})
		require.ErrorIs(t, err, broken)
		require.NotErrorIs(t, err, ErrCorrupt)
	}
}

func TestWriteSnapshotReturnsTheWritersError(t *testing.T) {
	broken := errors.New("the disk is full")
	require.ErrorIs(t, newPopulatedEngine(t).View().WriteSnapshot(failingWriter{broken}), broken)
}

type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }

// A corrupt length prefix must not cause a large allocation.
func TestRestoreAllocationIsBounded(t *testing.T) {
	claim := append([]byte(snapshotMagic), snapshotVersion)
	claim = binary.AppendUvarint(claim, maxRecordBytes)
	allocated := testing.Benchmark(func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			_, _ = Restore(bytes.NewReader(claim), Config{})
		}
	}).AllocedBytesPerOp()
	assert.Less(t, allocated, int64(4*snapshotChunkBytes))
	_, err := Restore(bytes.NewReader(append(claim[:len(claim)-1], 0x7f)), Config{})
	require.ErrorIs(t, err, ErrCorrupt)
}

// recomputeChecksums recomputes a corrupted snapshot's checksums so that the remaining validation can be tested.
func recomputeChecksums(data []byte) []byte {
	const head = len(snapshotMagic) + 1
	if len(data) < head+12 {
		return data
	}
	body := data[:len(data)-12]
	var digest uint64
	rest := newDecoder(body[head:])
	read := func(seed, count uint64) (last []byte) {
		for ; count > 0 && len(rest.data) > 0; count-- {
			n := 0
			rest = rest.elementCount(&n, 1)
			last, rest.data = rest.data[:n], rest.data[n:]
			digest += fingerprint.Of(seed, last)
		}
		return last
	}
	var counts snapshotRecordCounts
	st := newState(0, Limits{})
	newDecoder(read(hashSeedHeader, 1)).snapshotHeader(&st, &counts)
	if st.storesRestoreTime() {
		read(hashSeedRestoreTime, 1)
	}
	if counts.hasACL {
		read(hashSeedACL, 1)
	}
	read(hashSeedOrphan, counts.orphans)
	read(hashSeedSession, counts.sessions)
	read(hashSeedLock, counts.locks)
	read(hashSeedWaiter, counts.waiters)
	read(hashSeedDeadlockCheck, counts.deadlockChecks)
	read(hashSeedRequestReceipt, counts.receipts)
	read(hashSeedKeyedRecord, counts.keyedRecords)
	read(hashSeedRateReceipt, counts.rateReceipts)
	out := binary.LittleEndian.AppendUint64(bytes.Clone(body), digest)
	return binary.LittleEndian.AppendUint32(out, crc32.Checksum(out, crc32cTable))
}

func TestRecomputedChecksumsMatchSnapshot(t *testing.T) {
	data := encodeSnapshot(t, newPopulatedEngine(t))
	require.Equal(t, data, recomputeChecksums(data))
}

// A snapshot with correct checksums must either be rejected or restore to a valid state that
// re-encodes identically.
func TestProp_RestoreValidatesDataWithGoodChecksums(t *testing.T) {
	good := encodeSnapshot(t, raiseVersionAndAddOrphans(t, newEngineWithACL(t)))
	rapid.Check(t, func(t *rapid.T) {
		data := bytes.Clone(good)
		for range 1 + randomInt(t, 3, "damages") {
			i := 5 + randomInt(t, len(data)-17, "where")
			data[i] = randomElement(t, []byte{data[i] + 1, data[i] - 1, 0, 1, 2, 0x7f, data[i] ^ 0x80, data[i] ^ 4}, "what")
		}
		checkRestored(t, recomputeChecksums(data))
	})
}

// Restore skips the invariants marked ensuredByRestore, so it must reject their violations itself.
func TestRestoreEnforcesSkippedInvariants(t *testing.T) {
	for _, state := range []*Engine{newPopulatedEngine(t), newEngineWithLeases(), newEngineWithKeys()} {
		good := encodeSnapshot(t, state)
		for i, b := range good {
			for _, damaged := range []byte{b - 1, b + 1, 0} {
				data := bytes.Clone(good)
				data[i] = damaged
				if e, err := Restore(bytes.NewReader(recomputeChecksums(data)), Config{}); err == nil {
					require.NoError(t, e.CheckInvariants(), "byte %d is %d", i, damaged)
				}
			}
		}
	}
}

// checkRestored restores a snapshot, checks the result, and checks that the engine can continue.
func checkRestored(t require.TestingT, data []byte) {
	e, err := Restore(bytes.NewReader(data), Config{})
	if err != nil {
		require.True(t, errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNewerVersion), "%v", err)
		return
	}
	require.NoError(t, e.CheckInvariants())
	require.Equal(t, recomputeChecksums(data), encodeSnapshot(t, e))
	if e.Index() > 1<<60 || e.Time() == MaxLogTime {
		return
	}
	e.Apply(Entry{Index: e.Index() + 1, Term: e.Term(), Batch: Batch{Time: e.Time() + 1, Commands: commandsOfEveryKind()}})
	require.NoError(t, e.CheckInvariants())
}

func FuzzRestore(f *testing.F) {
	f.Add(encodeSnapshot(f, newPopulatedEngine(f)))
	f.Add(encodeSnapshot(f, New(DefaultConfig(1))))
	f.Add(encodeSnapshot(f, newEngineWithACL(f)))
	f.Add(encodeSnapshot(f, newEngineWithLeases()))
	f.Add(encodeSnapshot(f, newEngineWithKeys()))
	f.Add(encodeSnapshot(f, newEngineWithRecords()))
	f.Add(encodeSnapshot(f, newEngineWithSources()))
	f.Add(encodeSnapshot(f, raiseVersionAndAddOrphans(f, newEngineWithACL(f))))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkRestored(t, data)
		checkRestored(t, recomputeChecksums(data))
	})
}

// Every record must fit in a snapshot even if all limits are set to their maximums.
func TestLargestRecordsFit(t *testing.T) {
	const most = 1<<64 - 1
	top := Position{Index: most, Ordinal: 1<<32 - 1}
	x := newEncoder(nil).grantRecord(&grant{
		session: most, owner: most, token: most, floor: most, positionIndex: top.Index, positionOrdinal: top.Ordinal, grantedAt: MaxLogTime,
		mode: Exclusive, holdCount: MaxHoldCount, ownerAge: most,
		optionalExtras: &grantExtras{waiterID: most, expiresAt: MaxLogTime, lockDelay: MaxLockDelay, permits: MaxPermits, originalToken: most},
	})
	assert.Less(t, (1<<17)*len(x.data)+MaxSourcesPerLock*2*lockpath.MaxLinkBytes+1024, maxRecordBytes)

	s := &session{client: new(Client), sessionProtocolState: new(sessionProtocolState)}
	s.waitOutcomes = []WaitOutcome{{Waiter: most, Sequence: MaxSequence, Token: most, Reason: EndCancelled, Position: top}}
	with := len(appendSession(nil, s))
	s.waitOutcomes = nil
	outcome := with - len(appendSession(nil, s))
	g := Grant{
		Path: "/" + string(make([]byte, lockpath.MaxBytes)), Session: most, Owner: most, Mode: Shared,
		Token: most, Floor: most, HoldCount: MaxHoldCount,
		GrantedPosition: top, GrantedAt: MaxLogTime, Waiter: most, ExpiresAt: MaxLogTime, Permits: MaxPermits,
	}
	s.cachedResponses = []cachedResponse{{result: &Granted{Grant: g, AdditionalGrants: slices.Repeat([]Grant{g}, MaxLocksPerRequest-1)}}}
	kept := len(appendSession(nil, s))
	assert.Less(t, (1<<18)*outcome+ResponseWindow*(kept+20)+4096, maxRecordBytes)
}
