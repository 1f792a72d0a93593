package replica_test

import (
	"bytes"
	"log/slog"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

type recordingSink struct {
	appliedIndexes  []uint64
	restoredIndexes []uint64
}

func (s *recordingSink) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if e.Index() != a.Entry.Index {
		panic("told at another moment")
	}
	s.appliedIndexes = append(s.appliedIndexes, a.Entry.Index)
}

func (s *recordingSink) OnRestore(e *engine.Engine) {
	s.restoredIndexes = append(s.restoredIndexes, e.Index())
}

func newReplica(tb testing.TB) (*replica.Replica, *recordingSink) {
	tb.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { tb.Error("halted:", reason) })
	require.NoError(tb, err)
	s := &recordingSink{}
	r.Subscribe(s)
	return r, s
}

func encodeTickEntry(n uint64) []byte {
	return replica.AppendEntry(nil, 3, engine.Batch{Time: engine.LogTime(n), Commands: []engine.Command{&engine.Tick{Term: 3}}})
}

func TestSinksReceiveEntriesInOrder(t *testing.T) {
	r, s := newReplica(t)
	first, second := &recordingSink{}, s
	r.Subscribe(first)
	for index := uint64(1); index <= 3; index++ {
		applied := r.Apply(index, 3, encodeTickEntry(index)).(*replica.AppliedEntry)
		assert.Len(t, applied.Outcome.Results, 1)
	}
	assert.Equal(t, []uint64{1, 2, 3}, first.appliedIndexes)
	assert.Equal(t, []uint64{1, 2, 3}, second.appliedIndexes)
}

func TestWaitersAreCalledWhenTheIndexIsReached(t *testing.T) {
	r, _ := newReplica(t)
	var called []string
	wait := func(index uint64, name string) { r.AfterApplied(index, func() { called = append(called, name) }) }
	wait(0, "at once")
	wait(5, "configuration")
	wait(2, "entry")
	wait(9, "snapshot")
	assert.Equal(t, []string{"at once"}, called)
	r.Apply(2, 3, encodeTickEntry(1))
	assert.Equal(t, []string{"at once", "entry"}, called)
	r.ApplyConfiguration(5)
	assert.Equal(t, []string{"at once", "entry", "configuration"}, called, "configuration entries count")
	other, _ := newReplica(t)
	other.Apply(8, 3, encodeTickEntry(1))
	image, err := other.Snapshot()
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, image.WriteSnapshot(&snapshot))
	require.NoError(t, r.Restore(9, 3, &snapshot))
	assert.Len(t, called, 4)
}

func TestRestoreNotifiesSinks(t *testing.T) {
	from, _ := newReplica(t)
	open := &engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"}
	from.Apply(1, 3, replica.AppendEntry(nil, 3, engine.Batch{Time: 1, Commands: []engine.Command{open}}))
	image, err := from.Snapshot()
	require.NoError(t, err)
	from.Apply(2, 3, encodeTickEntry(2)) // the image must not change
	var snapshot bytes.Buffer
	require.NoError(t, image.WriteSnapshot(&snapshot))

	to, s := newReplica(t)
	to.Apply(1, 3, encodeTickEntry(7))
	require.NoError(t, to.Restore(1, 3, bytes.NewReader(snapshot.Bytes())))
	assert.Equal(t, []uint64{1}, s.restoredIndexes)
	to.WithReadLock(func(e *engine.Engine) {
		assert.EqualValues(t, 1, e.Counts().Sessions)
		assert.EqualValues(t, 1, e.Time(), "nothing of the old state is left")
	})
	to.Apply(2, 3, encodeTickEntry(2))
	var one, other uint64
	from.WithReadLock(func(e *engine.Engine) { one = e.Digest() })
	to.WithReadLock(func(e *engine.Engine) { other = e.Digest() })
	assert.Equal(t, one, other)

	torn := snapshot.Bytes()[:snapshot.Len()-3]
	require.Error(t, to.Restore(9, 3, bytes.NewReader(torn)))
	assert.Equal(t, uint64(2), to.AppliedIndex(), "a torn snapshot changes nothing")
}

func TestDigestIsRecordedPerLogTimeInterval(t *testing.T) {
	r, _ := newReplica(t)
	assert.Zero(t, r.LastDigest())
	for index := uint64(1); index <= 101; index++ {
		r.Apply(index, 3, encodeTickEntry(index*uint64(replica.DigestInterval)/4))
	}
	var want, got []uint64
	for i := range uint64(replica.MaxRetainedDigests) {
		want = append(want, 8+4*i)
	}
	for _, d := range r.Digests() {
		got = append(got, d.Index)
	}
	assert.Equal(t, append(want, 101), got)
	assert.EqualValues(t, 100, r.LastDigest().Index)
}

func TestUndecodableEntryHaltsWithIndexAndDigest(t *testing.T) {
	for name, data := range map[string][]byte{
		"garbage":         {1, 3, 0xff, 0xff},
		"a later version": append([]byte{9}, encodeTickEntry(1)[1:]...),
	} {
		t.Run(name, func(t *testing.T) {
			halted := make(chan string, 1)
			r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) {
				halted <- reason.Error()
				runtime.Goexit()
			})
			require.NoError(t, err)
			go r.Apply(4711, 3, data)
			reason := <-halted
			assert.Contains(t, reason, "4711")
			assert.True(t, strings.Contains(reason, "digest"), reason)
		})
	}
}
