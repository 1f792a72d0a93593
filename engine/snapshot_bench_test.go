package engine

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
)

// entryInterval is the interval between entries of 64 commands. It gives 128,000 commands a second,
// several times the throughput of a cluster.
const entryInterval = 500 * time.Microsecond

// BenchmarkApplyDuringSnapshot measures the latency of 64-command entries with and without a
// concurrent snapshot of a million locks.
//
// "by the clock" is the latency that a client would see, including garbage collection and system load.
// Entries are paced as on a real node, because the scheduler would preempt a goroutine that never
// idles for 10 ms or more. "computed" is the CPU time of the applying thread.
func BenchmarkApplyDuringSnapshot(b *testing.B) {
	load := &millionLockLoad{engine: newMillionLockEngine(b), workload: newAcquireReleaseLoad(64), clock: clockwork.NewRealClock()}
	for i := range load.workload.lastSequences {
		load.workload.lastSequences[i] = 10_000
	}
	load.workload.lastToken = load.engine.LastToken()
	for _, c := range []struct {
		name  string
		apply func(busy <-chan struct{}) []time.Duration
		write bool
	}{
		{"by the clock", load.measurePacedLatency, true},
		{"by the clock, no snapshot", load.measurePacedLatency, false},
		{"computed", load.measureCPUTime, true},
		{"computed, no snapshot", load.measureCPUTime, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			runtime.GC()
			var waits []time.Duration
			for b.Loop() {
				view, busy := load.engine.View(), make(chan struct{})
				go func() {
					defer close(busy)
					if !c.write {
						load.clock.Sleep(500 * time.Millisecond)
						return
					}
					var w countingWriter
					if err := view.WriteSnapshot(&w); err != nil {
						b.Error(err)
					}
				}()
				waits = append(waits, c.apply(busy)...)
			}
			reportPercentiles(b, waits)
		})
	}
}

// millionLockLoad is a workload with a million held locks, plus sessions that keep acquiring and releasing
// other locks.
type millionLockLoad struct {
	engine     *Engine
	workload   *acquireReleaseLoad
	batchCount int
	clock      clockwork.Clock
}

func (l *millionLockLoad) nextBatch() Batch {
	l.batchCount++
	return l.workload.nextBatch(l.batchCount-1, LogTime(l.batchCount+1))
}

func (l *millionLockLoad) apply(batch Batch) {
	l.engine.Apply(Entry{Index: l.engine.Index() + 1, Term: 1, Batch: batch})
}

// measurePacedLatency applies entries at a fixed rate until busy is closed.
func (l *millionLockLoad) measurePacedLatency(busy <-chan struct{}) (waits []time.Duration) {
	type arrival struct {
		batch Batch
		at    time.Time
	}
	arrivals, applied := make(chan arrival, 1024), make(chan struct{})
	go func() {
		defer close(applied)
		for a := range arrivals {
			l.apply(a.batch)
			waits = append(waits, l.clock.Since(a.at))
		}
	}()
	ticker := l.clock.NewTicker(entryInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.Chan():
			arrivals <- arrival{l.nextBatch(), l.clock.Now()}
			continue
		case <-busy:
		}
		close(arrivals)
		<-applied
		return waits
	}
}

// measureCPUTime applies entries as fast as it can, until busy is closed.
func (l *millionLockLoad) measureCPUTime(busy <-chan struct{}) (waits []time.Duration) {
	defer lockThread()()
	for {
		batch := l.nextBatch()
		began := threadCPUTime()
		l.apply(batch)
		waits = append(waits, threadCPUTime()-began)
		select {
		case <-busy:
			return waits
		default:
		}
	}
}

func reportPercentiles(b *testing.B, waits []time.Duration) {
	b.Helper()
	slices.Sort(waits)
	for name, d := range map[string]time.Duration{
		"p50-ms": waits[len(waits)/2], "p99.9-ms": waits[len(waits)*999/1000], "max-ms": waits[len(waits)-1],
	} {
		b.ReportMetric(float64(d.Microseconds())/1000, name)
	}
}

type countingWriter int64

func (w *countingWriter) Write(p []byte) (int, error) {
	*w += countingWriter(len(p))
	return len(p), nil
}
