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

// BenchmarkApplyOverhead measures the audit log's overhead on the apply path while the writer
// goroutine is running. Two replicas take turns applying the same entries. It measures thread CPU
// time, so other processes do not affect the result. As on a busy leader, each entry has 16
// acquires plus the releases for the previous entry.
func BenchmarkApplyOverhead(b *testing.B) {
	log, err := Open(Config{Node: "n1", Epoch: 1, Directory: b.TempDir(), MaxTotalBytes: 64 << 20, Retention: time.Hour},
		slog.New(slog.DiscardHandler))
	require.NoError(b, err)
	defer log.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	plain, audited := newBenchWorkload(b, nil), newBenchWorkload(b, log)
	var without, with time.Duration
	for b.Loop() {
		without += plain.applyNextEntry()
		with += audited.applyNextEntry()
	}
	entries := float64(b.N)
	b.ReportMetric(float64(without.Nanoseconds())/entries, "ns/entry-without")
	b.ReportMetric(float64(with.Nanoseconds())/entries, "ns/entry-with")
	b.ReportMetric(float64(with)/float64(without), "ratio")
}

type benchWorkload struct {
	replica      *replica.Replica
	lastIndex    uint64
	lastSequence uint64
	heldTokens   []engine.Token
}

const benchClientCount = 16

func newBenchWorkload(b *testing.B, log *Log) *benchWorkload {
	b.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { b.Error(reason) })
	require.NoError(b, err)
	if log != nil {
		r.Subscribe(log)
	}
	w := &benchWorkload{replica: r}
	var opens []engine.Command
	for i := range benchClientCount {
		opens = append(opens, &engine.OpenSession{
			SecretHash: [32]byte{byte(i), 1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "ci", Label: "ci@build-7[4711] make",
		})
	}
	w.apply(opens)
	return w
}

func (w *benchWorkload) apply(commands []engine.Command) ([]engine.Result, time.Duration) {
	w.lastIndex++
	data := replica.AppendEntry(nil, 1, engine.Batch{Time: engine.LogTime(w.lastIndex), Commands: commands})
	w.replica.SetProposalInfo(time.Now(), nil)
	begun := threadCPUTime()
	applied := w.replica.Apply(w.lastIndex, 1, data).(*replica.AppliedEntry)
	return applied.Outcome.Results, threadCPUTime() - begun
}

func threadCPUTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

func (w *benchWorkload) applyNextEntry() time.Duration {
	var commands []engine.Command
	w.lastSequence++
	if len(w.heldTokens) > 0 {
		for i, token := range w.heldTokens {
			commands = append(commands, &engine.Release{Request: w.newRequest(i), Owner: 1, Path: benchLockPaths[i], Token: token})
		}
		w.lastSequence++
	}
	for i := range benchClientCount {
		commands = append(commands, &engine.Acquire{Request: w.newRequest(i), Owner: 1, Path: benchLockPaths[i], Mode: engine.Exclusive})
	}
	results, took := w.apply(commands)
	w.heldTokens = w.heldTokens[:0]
	for _, r := range results[len(results)-benchClientCount:] {
		w.heldTokens = append(w.heldTokens, r.(*engine.Granted).Grant.Token)
	}
	return took
}

func (w *benchWorkload) newRequest(client int) engine.Request {
	return engine.Request{Session: engine.SessionID(client + 1), Sequence: w.lastSequence, AckedThrough: w.lastSequence - 1}
}

var benchLockPaths = func() (all [benchClientCount]string) {
	for i := range all {
		all[i] = "/orders/eu/" + string(rune('a'+i))
	}
	return all
}()
