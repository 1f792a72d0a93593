//go:build linux

package auditlog

import (
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// BenchmarkSink measures the audit log's overhead on the apply path while the writer goroutine is running. Two
// replicas take turns applying the same entries. It measures thread CPU time, so other processes do not affect
// the result. As on a busy leader, each entry has 16 acquires plus the releases for the previous entry.
func BenchmarkSink(b *testing.B) {
	log, err := Open(Config{Node: "n1", Epoch: 1, Directory: b.TempDir(), Total: 64 << 20, Keep: time.Hour}, slog.New(slog.DiscardHandler))
	require.NoError(b, err)
	defer log.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	plain, audited := newBusy(b, nil), newBusy(b, log)
	var without, with time.Duration
	for b.Loop() {
		without += plain.step()
		with += audited.step()
	}
	entries := float64(b.N)
	b.ReportMetric(float64(without.Nanoseconds())/entries, "ns/entry-without")
	b.ReportMetric(float64(with.Nanoseconds())/entries, "ns/entry-with")
	b.ReportMetric(float64(with)/float64(without), "ratio")
}

// busy simulates a workload with many clients.
type busy struct {
	replica  *replica.Replica
	index    uint64
	sequence uint64
	tokens   []engine.Token
}

const clients = 16

func newBusy(b *testing.B, log *Log) *busy {
	b.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { b.Error(reason) })
	require.NoError(b, err)
	if log != nil {
		r.Subscribe(log)
	}
	w := &busy{replica: r}
	var opens []engine.Command
	for i := range clients {
		opens = append(opens, &engine.OpenSession{
			SecretHash: [32]byte{byte(i), 1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "ci", Label: "ci@build-7[4711] make",
		})
	}
	w.apply(opens)
	return w
}

func (w *busy) apply(commands []engine.Command) ([]engine.Result, time.Duration) {
	w.index++
	data := replica.AppendEntry(nil, 1, engine.Batch{Time: engine.LogTime(w.index), Commands: commands})
	w.replica.SetProposalInfo(time.Now(), nil)
	begun := processorTime()
	applied := w.replica.Apply(w.index, 1, data).(*replica.AppliedEntry)
	return applied.Outcome.Results, processorTime() - begun
}

// processorTime returns the CPU time used by the current thread.
func processorTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

func (w *busy) step() time.Duration {
	var commands []engine.Command
	w.sequence++
	if len(w.tokens) > 0 {
		for i, token := range w.tokens {
			commands = append(commands, &engine.Release{Request: w.of(i), Owner: 1, Path: paths[i], Token: token})
		}
		w.sequence++
	}
	for i := range clients {
		commands = append(commands, &engine.Acquire{Request: w.of(i), Owner: 1, Path: paths[i], Mode: engine.Exclusive})
	}
	results, took := w.apply(commands)
	w.tokens = w.tokens[:0]
	for _, r := range results[len(results)-clients:] {
		w.tokens = append(w.tokens, r.(*engine.Granted).Grant.Token)
	}
	return took
}

func (w *busy) of(client int) engine.Request {
	return engine.Request{Session: engine.SessionID(client + 1), Sequence: w.sequence, AckedThrough: w.sequence - 1}
}

var paths = func() (all [clients]string) {
	for i := range all {
		all[i] = "/orders/eu/" + string(rune('a'+i))
	}
	return all
}()
