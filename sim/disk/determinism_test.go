package disk

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestDiskIsDeterministic runs a sequence of faults and crashes twice with the same seed
// and compares the results. It uses one processor because the disk has a background goroutine that
// must be scheduled deterministically.
func TestDiskIsDeterministic(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	if testing.Short() {
		t.Skip("not with -short: make race passes it, and the race detector randomizes scheduling")
	}
	different := map[string]bool{}
	for seed := range uint64(8) {
		first, second := runAndHashWorkload(t, seed), runAndHashWorkload(t, seed)
		require.Equal(t, first, second)
		different[first] = true
	}
	require.Len(t, different, 8, "the seed decides")
}

func runAndHashWorkload(t *testing.T, seed uint64) string {
	t.Helper()
	sum := sha256.New()
	synctest.Test(t, func(t *testing.T) {
		b := newSeededFixture(t, Config{SegmentSize: 4 << 10, SyncTime: time.Millisecond, SyncJitter: 5 * time.Millisecond}, seed)
		rng := rand.New(rand.NewPCG(seed, 99))
		start := realClock.Now()
		for generation := range 10 {
			b.SetCrashKind(CrashKind(rng.IntN(3)))
			errCh := runAsync(func() error { return writeUntilCrash(b, rand.New(rand.NewPCG(seed, uint64(generation))), generation) })
			realClock.Sleep(time.Duration(5+rng.IntN(60)) * time.Millisecond)
			b.Crash()
			fmt.Fprintln(sum, <-errCh, b.Stats(), b.UsedBytes())
			h := b.open()
			last := lastIndex(t, h)
			fmt.Fprintln(sum, last)
			if last > 0 {
				var e raft.Log
				fmt.Fprintln(sum, h.Stores().Log.GetLog(last, &e), e.Term, string(e.Data))
			}
			fmt.Fprintln(sum, realClock.Since(start))
			require.NoError(t, h.Close())
		}
		fmt.Fprintln(sum, b.CorruptByte(CorruptAny))
	})
	return fmt.Sprintf("%x", sum.Sum(nil))
}

func writeUntilCrash(b *diskFixture, rng *rand.Rand, generation int) error {
	h, err := b.Open(ProcessHooks{})
	if err != nil {
		return err
	}
	s := h.Stores()
	last, err := s.Log.LastIndex()
	if err != nil {
		return err
	}
	for {
		if last > 20 && rng.IntN(4) == 0 {
			if err := s.Log.DeleteRange(last-5, last); err != nil {
				return err
			}
			last -= 6
		}
		n := uint64(1 + rng.IntN(9))
		batch := newLogEntries(last+1, last+n)
		for _, e := range batch {
			e.Term = uint64(generation)
		}
		if err := s.Log.StoreLogs(batch); err != nil {
			return err
		}
		last += n
		if err := s.Stable.SetUint64([]byte("term"), last); err != nil {
			return err
		}
	}
}
