package recovery

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
)

var (
	baseTime      = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	discardLogger = slog.New(slog.DiscardHandler)
)

func restoreEngine(t require.TestingT, v *engine.View) *engine.Engine {
	var b bytes.Buffer
	require.NoError(t, v.WriteSnapshot(&b))
	e, err := engine.Restore(&b, engine.Config{})
	require.NoError(t, err)
	return e
}

func stateWithTokens(t require.TestingT, epoch uint64, tokens uint64, saved time.Time) SavedState {
	e := engine.New(engine.DefaultConfig(1))
	if epoch > 1 {
		view, err := e.StartEpoch(epoch, 0 /* keepLeases */, time.Time{})
		require.NoError(t, err)
		e = restoreEngine(t, view)
	}
	e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: engine.Batch{Commands: []engine.Command{
		&engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"},
	}}})
	for i := range tokens {
		e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: engine.Batch{Commands: []engine.Command{&engine.Acquire{
			Request: engine.Request{Session: 1, Sequence: i + 1, AckedThrough: i},
			Owner:   engine.OwnerID(i + 1), Path: "/a", Mode: engine.Shared,
		}}}})
	}
	return SavedState{Engine: e, Index: e.Index(), Term: 1, SavedAt: saved}
}

func beginEpochAndRead(t require.TestingT, s SavedState, now time.Time, knownToken uint64) (EpochInfo, SavedState) {
	disk := memstore.New()
	stores := raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}
	begun, err := BeginEpoch(stores, s, Config{
		Cluster: "c", Node: "n1", Members: map[string]string{"n1": "a:1"}, Now: now, KnownIssuedToken: knownToken,
		Rand: rand.New(rand.NewPCG(1, 2)),
	})
	require.NoError(t, err)
	next, _, err := ReadSavedState(stores, engine.DefaultLimits(), discardLogger)
	require.NoError(t, err)
	return begun, next
}

// A new epoch's tokens must exceed all earlier ones, regardless of clock errors or how many were
// issued after the backup. Each step restores either the first or the latest state.
func TestProp_EpochsNeverOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := baseTime
		first := func() SavedState { return stateWithTokens(t, 1, 3, baseTime) }
		latest := first()
		highest := uint64(latest.Engine.LastToken())
		for range rapid.IntRange(1, 5).Draw(t, "restores") {
			passed := rapid.Int64Range(1, int64(365*24*time.Hour/time.Second)).Draw(t, "seconds")
			now = now.Add(time.Duration(passed) * time.Second)
			// Assume that the cluster issued tokens at the maximum rate in the meantime.
			highest += uint64(passed) * (engine.TokensPerEpoch - 1)
			s := latest
			if rapid.Bool().Draw(t, "the first one") {
				s = first()
			}
			begun, next := beginEpochAndRead(t, s, now, 0)
			require.Greater(t, begun.FirstToken, highest)
			require.Less(t, begun.FirstToken, uint64(1)<<53, "every JSON parser can read it")
			latest, highest = next, begun.FirstToken
			latest.SavedAt = now
		}
	})
}

func TestNextEpochHandlesClockErrors(t *testing.T) {
	_, err := NextEpoch(stateWithTokens(t, 1, 1, baseTime), baseTime.Add(-time.Hour), 0)
	require.ErrorIs(t, err, ErrClockBehind)
	require.ErrorContains(t, err, "2026-05-01 11:00:00")
	same, err := NextEpoch(stateWithTokens(t, 1, 1, baseTime), baseTime.Add(-time.Minute), 0)
	require.NoError(t, err, "clocks differ a little")
	assert.EqualValues(t, baseTime.Add(-time.Minute).Unix(), same)

	// An earlier clock was a year ahead.
	ahead := uint64(baseTime.Add(365 * 24 * time.Hour).Unix())
	next, err := NextEpoch(stateWithTokens(t, ahead, 5, baseTime), baseTime.Add(time.Hour), 0)
	require.NoError(t, err)
	assert.Equal(t, ahead+3600, next, "as if that clock still ran")

	again := stateWithTokens(t, 1, 5, baseTime) // the same state as before that restore
	again.LatestKnownEpoch = ahead
	next, err = NextEpoch(again, baseTime.Add(time.Hour), 0)
	require.NoError(t, err)
	assert.Equal(t, ahead+3600, next, "the audit log knows of that restore")

	token := uint64(engine.FirstToken(ahead)) + 77
	next, err = NextEpoch(stateWithTokens(t, 1, 1, baseTime), baseTime, token)
	require.NoError(t, err)
	assert.Greater(t, uint64(engine.FirstToken(next)), token)
	next, err = NextEpoch(stateWithTokens(t, 1, 1, baseTime.Add(365*24*time.Hour)), baseTime, token)
	require.NoError(t, err, "the clock was ahead when the state was saved, but the token is known")
	assert.Greater(t, uint64(engine.FirstToken(next)), token)
}

func TestBeginEpochRejectsInvalidMembers(t *testing.T) {
	for name, members := range map[string]map[string]string{
		"without the node": {"n2": "a:1"}, "no address": {"n1": "a"},
	} {
		t.Run(name, func(t *testing.T) {
			disk := memstore.New()
			_, err := BeginEpoch(raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}, stateWithTokens(t, 1, 1, baseTime), Config{
				Cluster: "c", Node: "n1", Members: members, Now: baseTime, Rand: rand.New(rand.NewPCG(1, 2)),
			})
			require.ErrorIs(t, err, ErrInvalidMembers)
		})
	}
}

func TestBeginRequiresEmptyStoresAndReadRequiresData(t *testing.T) {
	disk := memstore.New()
	stores := raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}
	cfg := Config{Cluster: "c", Node: "n1", Members: map[string]string{"n1": "a:1"}, Now: baseTime, Rand: rand.New(rand.NewPCG(1, 2))}
	_, err := BeginEpoch(stores, stateWithTokens(t, 1, 1, baseTime), cfg)
	require.NoError(t, err)
	_, err = BeginEpoch(stores, stateWithTokens(t, 1, 1, baseTime), cfg)
	require.ErrorIs(t, err, raftwire.ErrAlreadyBootstrapped)
	empty := memstore.New()
	_, _, err = ReadSavedState(raftwire.Stores{Log: empty, Stable: empty, Snapshots: empty}, engine.DefaultLimits(), discardLogger)
	require.ErrorIs(t, err, ErrNoData)
}

func TestRecoveryReportsOldHolderExpiry(t *testing.T) {
	text := LockRetention{SessionsExpireIn: time.Minute, LeasesExpireIn: time.Hour}.Explain(0 /* keepLeases */)
	assert.Regexp(t, "Restored sessions .* 1m0s after", text)
	assert.Regexp(t, "Restored leases .* 1h0m0s after", text)
	assert.NotContains(t, LockRetention{}.Explain(0 /* keepLeases */), "keep their locks")
}

func TestEntryThatCannotBeAppliedIsAnError(t *testing.T) {
	// The entry has a valid trailer: its index, term, type, format version and checksum.
	data := binary.BigEndian.AppendUint64([]byte("of a later version"), 1)
	data = binary.BigEndian.AppendUint64(data, 1)
	data = append(data, byte(raft.LogCommand), 1)
	data = binary.BigEndian.AppendUint32(data, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	disk := memstore.New()
	require.NoError(t, disk.StoreLog(&raft.Log{Index: 1, Term: 1, Data: data}))
	_, _, err := ReadSavedState(raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}, engine.DefaultLimits(), discardLogger)
	require.ErrorContains(t, err, "failed to apply entry 1 (term 1)")
}

func TestRestoreTimeComesFromTheClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		savedAt, want time.Time
		knownToken    uint64
	}{
		"older data":            {savedAt: baseTime.Add(-time.Hour), want: baseTime},
		"epoch ahead":           {savedAt: baseTime, want: baseTime, knownToken: uint64(engine.MaxTokenAt(baseTime.Add(year)))},
		"clock slightly behind": {savedAt: baseTime.Add(time.Minute), want: baseTime.Add(time.Minute)},
		"old clock far ahead":   {savedAt: baseTime.Add(year), want: baseTime, knownToken: 1},
	} {
		t.Run(name, func(t *testing.T) {
			begun, next := beginEpochAndRead(t, stateWithTokens(t, 1, 1, c.savedAt), baseTime, c.knownToken)
			require.Equal(t, c.want.Add(time.Minute).UTC(), begun.LostRunsThrough)
			require.Equal(t, begun.LostRunsThrough, next.Engine.LostRunsThrough())
		})
	}
}
