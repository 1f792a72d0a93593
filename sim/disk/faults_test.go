package disk

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// runWithDisk runs a test on a disk with small segments, in virtual time.
func runWithDisk(t *testing.T, cfg Config, test func(t *testing.T, b *diskFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg.SegmentSize = 8 << 10
		b := newFixture(t, cfg)
		test(t, b)
		b.Crash()
	})
}

func timeCall(t *testing.T, call func() error) time.Duration {
	t.Helper()
	start := realClock.Now()
	require.NoError(t, call())
	return realClock.Since(start)
}

func TestSlowSyncDelaysAck(t *testing.T) {
	runWithDisk(t, Config{SyncTime: time.Millisecond}, func(t *testing.T, b *diskFixture) {
		log := b.open().Stores().Log
		require.NoError(t, log.StoreLogs(newLogEntries(1, 1))) // also makes the file name durable
		require.Equal(t, time.Millisecond, timeCall(t, func() error { return log.StoreLogs(newLogEntries(2, 4)) }))
		b.SlowDownSyncs(time.Second)
		require.Equal(t, time.Second+time.Millisecond, timeCall(t, func() error { return log.StoreLogs(newLogEntries(5, 6)) }))
		require.NotZero(t, b.Stats().SlowSyncs)
		b.ClearFaults()
		require.Equal(t, time.Millisecond, timeCall(t, func() error { return log.StoreLogs(newLogEntries(7, 8)) }))
	})
}

func TestStallBlocksAllCalls(t *testing.T) {
	runWithDisk(t, Config{}, func(t *testing.T, b *diskFixture) {
		h := b.open()
		stores := h.Stores()
		require.NoError(t, stores.Log.StoreLogs(newLogEntries(1, 3)))
		b.Stall()
		calls := map[string]<-chan error{
			"append": runAsync(func() error { return stores.Log.StoreLogs(newLogEntries(4, 4)) }),
			"read":   runAsync(func() error { return stores.Log.GetLog(2, new(raft.Log)) }),
			"vote":   runAsync(func() error { return stores.Stable.Set([]byte("vote"), []byte("n2")) }),
			"create": runAsync(func() error {
				_, err := stores.Snapshots.Create(1, 3, 1, raft.Configuration{}, 1, nil)
				return err
			}),
		}
		realClock.Sleep(time.Hour)
		for name, errCh := range calls {
			require.Empty(t, errCh, name)
		}
		require.EqualValues(t, len(calls), b.Stats().StalledCalls)
		b.ClearFaults()
		for name, errCh := range calls {
			require.NoError(t, <-errCh, name)
		}
		b.Stall()
		lost := runAsync(func() error { return stores.Log.StoreLogs(newLogEntries(5, 5)) })
		realClock.Sleep(time.Hour)
		b.Crash()
		require.Equal(t, errProcessExited, <-lost, "a stalled process can be killed")
		b.ClearFaults()
		require.EqualValues(t, 4, lastIndex(t, b.open()))
	})
}

func TestFullDiskRejectsWrites(t *testing.T) {
	runWithDisk(t, Config{}, func(t *testing.T, b *diskFixture) {
		stores := b.open().Stores()
		require.NoError(t, stores.Log.StoreLogs(newLogEntries(1, 100)))
		require.NoError(t, stores.Stable.Set([]byte("vote"), []byte("n2")))
		b.FillToCapacity()
		var err error
		next := uint64(101)
		for ; err == nil && next < 300; next++ {
			err = stores.Log.StoreLogs(newLogEntries(next, next))
		}
		require.ErrorIs(t, err, ErrNoSpace)
		require.NotZero(t, b.Stats().RejectedWrites)
		sink, err := stores.Snapshots.Create(1, 90, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		_, err = sink.Write(make([]byte, 300<<10))
		require.ErrorIs(t, err, ErrNoSpace)
		require.NoError(t, sink.Cancel())
		require.NoError(t, stores.Stable.Set([]byte("vote"), []byte("n3")), "it takes an old one's place")

		b.Crash()
		h, err := b.Open(ProcessHooks{})
		if err != nil { // opening may need a new segment
			require.ErrorIs(t, err, ErrNoSpace)
			b.ClearFaults()
			h = b.open()
		}
		stores = h.Stores()
		last := lastIndex(t, h)
		require.GreaterOrEqual(t, last, next-2, "what was acknowledged is there")
		require.NoError(t, stores.Log.DeleteRange(1, 95))
		b.ClearFaults()
		require.NoError(t, stores.Log.StoreLogs(newLogEntries(last+1, last+40)))
	})
}

func TestCapacityLimit(t *testing.T) {
	b := newFixture(t, Config{Capacity: 64 << 10, SegmentSize: 4 << 10})
	snapshot := func(size int) error {
		sink, err := b.openHandle.Stores().Snapshots.Create(1, 10, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		_, err = sink.Write(make([]byte, size))
		if err != nil {
			return errors.Join(err, sink.Cancel())
		}
		return sink.Close()
	}
	b.open()
	require.ErrorIs(t, snapshot(300<<10), ErrNoSpace)
	require.NoError(t, snapshot(16<<10), "the rejected snapshot has freed its space")
}

// After a failed sync, the append may or may not be durable. Both outcomes must occur.
func TestFailedSyncMayLoseWrite(t *testing.T) {
	lost, kept := 0, 0
	for seed := range uint64(40) {
		b := newSeededFixture(t, Config{SegmentSize: 8 << 10}, seed)
		log := b.open().Stores().Log
		require.NoError(t, log.StoreLogs(newLogEntries(1, 3)))
		b.FailSyncs()
		require.ErrorIs(t, log.StoreLogs(newLogEntries(4, 4)), ErrSync)
		require.NotZero(t, b.Stats().FailedSyncs)
		b.ClearFaults()
		b.Crash()
		switch last := lastIndex(t, b.open()); last {
		case 3:
			lost++
		case 4:
			kept++
		default:
			require.Fail(t, "neither", "last index %d", last)
		}
	}
	require.NotZero(t, lost)
	require.NotZero(t, kept)
}

func TestReadCorruptData(t *testing.T) {
	runWithDisk(t, Config{}, func(t *testing.T, b *diskFixture) {
		stores := b.open().Stores()
		require.Empty(t, b.CorruptByte(CorruptSnapshots), "there are none")
		require.NoError(t, stores.Log.StoreLogs(newLogEntries(1, 20)))
		require.NoError(t, stores.Stable.Set([]byte("vote"), []byte("for n2")))
		sink, err := stores.Snapshots.Create(1, 10, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		_, err = io.WriteString(sink, "the state")
		require.NoError(t, err)
		require.NoError(t, sink.Close())

		require.NotEmpty(t, b.CorruptByte(CorruptStableStore))
		vote, err := stores.Stable.Get([]byte("vote"))
		require.NoError(t, err)
		require.NotEqual(t, "for n2", string(vote))

		require.NotEmpty(t, b.CorruptByte(CorruptSnapshots))
		kept, err := stores.Snapshots.List()
		if err == nil {
			_, _, err = stores.Snapshots.Open(kept[0].ID)
		}
		require.ErrorContains(t, err, "corrupt", "snapshots have a checksum of their own")

		damaged := 0
		for damaged == 0 {
			require.NotEmpty(t, b.CorruptByte(CorruptLog))
			for index := uint64(1); index <= 20; index++ {
				var e raft.Log
				if err := stores.Log.GetLog(index, &e); err != nil || !bytes.Equal(e.Data, newLogEntry(index).Data) {
					damaged++
				}
			}
		}
		require.NotZero(t, b.Stats().CorruptedBytes)
	})
}

// A log with a zeroed sector either fails to open or keeps its length, in sealed segments and in the last one.
func TestZeroedSectorNeverShortensLog(t *testing.T) {
	const lastIndex = 50
	locations := map[string]bool{}
	for seed := range uint64(100) {
		b := newFixture(t, Config{SegmentSize: 4 << 10})
		b.device.rng = rand.New(rand.NewPCG(seed, 0))
		h := b.open()
		require.Empty(t, b.ZeroSector(CorruptAny), "there is no data")
		for index := uint64(1); index <= lastIndex; index++ {
			require.NoError(t, h.Stores().Log.StoreLogs(newLogEntries(index, index)))
		}
		require.NoError(t, h.Close())
		location := b.ZeroSector(CorruptAny)
		locations[location] = true
		h, err := b.Open(ProcessHooks{})
		if err != nil {
			continue
		}
		last, err := h.Stores().Log.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, lastIndex, last, location)
		damaged := 0
		for index := uint64(1); index <= lastIndex; index++ {
			var e raft.Log
			if err := h.Stores().Log.GetLog(index, &e); err != nil || !bytes.Equal(e.Data, newLogEntry(index).Data) {
				damaged++
			}
		}
		require.NotZero(t, damaged, location)
		require.NoError(t, h.Close())
	}
	require.Greater(t, len(locations), 12)
}

// Corrupt each byte of the log in turn. raft-wal must never panic, because that would abort the whole
// simulation.
func TestLogCorruptionDoesNotCrash(t *testing.T) {
	b := newFixture(t, Config{SegmentSize: 4 << 10})
	h := b.open()
	for index := uint64(1); index <= 30; index++ {
		require.NoError(t, h.Stores().Log.StoreLogs(newLogEntries(index, index)))
	}
	require.NoError(t, h.Close())
	m := b.storage
	for _, name := range m.dirTable.list(logDir) {
		file := m.dirTable.visibleEntries[fileLocation{logDir, name}]
		for offset := range file.writtenLength() {
			file.visibleData[offset] ^= 0x84
			if h, err := b.Open(ProcessHooks{}); err == nil {
				for index := uint64(0); index <= 31; index++ {
					h.Stores().Log.GetLog(index, new(raft.Log)) //nolint:errcheck // only checking for panics
				}
				require.NoError(t, h.Close())
			}
			file.visibleData[offset] ^= 0x84
		}
	}
}
