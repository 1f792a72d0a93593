package engine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine/mode"
)

func newEngineWithSessions(tb testing.TB, n int) *Engine {
	tb.Helper()
	e := New(DefaultConfig(1))
	batch := []Command{&BecomeLeader{Node: "n1", Term: 1}}
	for i := range n {
		open := &OpenSession{TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "bench"}
		open.SecretHash[0], open.SecretHash[1], open.SecretHash[2] = byte(i), byte(i>>8), 1
		batch = append(batch, open)
	}
	for chunk := range chunkCommands(batch, MaxBatchCommands) {
		for _, r := range e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: 1, Commands: chunk}}).Results {
			if rejected, bad := r.(*Rejected); bad {
				require.FailNow(tb, "set-up rejected", "%+v", rejected)
			}
		}
	}
	return e
}

func chunkCommands(commands []Command, n int) func(func([]Command) bool) {
	return func(yield func([]Command) bool) {
		for len(commands) > 0 {
			k := min(n, len(commands))
			if !yield(commands[:k]) {
				return
			}
			commands = commands[k:]
		}
	}
}

type acquireReleaseLoad struct {
	lastSequences []uint64
	paths         []string
	lastToken     Token
}

func newAcquireReleaseLoad(sessions int) *acquireReleaseLoad {
	p := &acquireReleaseLoad{lastSequences: make([]uint64, sessions)}
	for i := range 16 * sessions {
		p.paths = append(p.paths, fmt.Sprintf("/bench/locks/%08d", i))
	}
	return p
}

func (l *acquireReleaseLoad) nextHeader(i int) Request {
	l.lastSequences[i]++
	q := l.lastSequences[i]
	return Request{Session: SessionID(i + 1), Sequence: q, AckedThrough: q - 1}
}

// nextBatch returns a batch in which each session acquires a lock, or releases the one from its last
// batch.
func (l *acquireReleaseLoad) nextBatch(n int, t LogTime) Batch {
	b := Batch{Time: t}
	for i := range l.lastSequences {
		path := l.paths[(i*16+n/2)%len(l.paths)]
		if n%2 == 0 {
			b.Commands = append(b.Commands, &Acquire{
				Request: l.nextHeader(i), Owner: 1, Path: path, Mode: Exclusive, Wait: WaitTimeout(10 * time.Second),
			})
		} else {
			b.Commands = append(b.Commands, &Release{Request: l.nextHeader(i), Owner: 1, Path: path, Token: l.lastToken + Token(i) + 1})
		}
	}
	if n%2 == 1 {
		l.lastToken += Token(len(l.lastSequences))
	}
	return b
}

// This benchmark reports the cost per command. It applies batches of 64 commands and computes the
// digest every 1,024 entries.
//
// "commands/cpu-s" is the single-core throughput, including garbage collection. Unlike wall-clock
// time, it is unaffected by system load.
func BenchmarkApplyAcquireRelease(b *testing.B) {
	const sessions = 64
	e := newEngineWithSessions(b, sessions)
	p := newAcquireReleaseLoad(sessions)
	const ahead = 32 // kept small so that prebuilt batches add little GC load
	var batches []Batch
	b.ReportAllocs()
	b.ResetTimer()
	done, computed := 0, -processCPUTime()
	for n := 0; done < b.N; n++ {
		if n%ahead == 0 {
			computed += processCPUTime()
			b.StopTimer()
			batches = batches[:0]
			for i := range ahead {
				batches = append(batches, p.nextBatch(n+i, LogTime(n+i)*LogTime(time.Millisecond)))
			}
			b.StartTimer()
			computed -= processCPUTime()
		}
		out := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: batches[n%ahead]})
		done += len(out.Results)
		if e.Index()%1024 == 0 {
			e.Digest()
		}
	}
	computed += processCPUTime()
	b.StopTimer()
	require.LessOrEqual(b, e.Counts().Grants, uint64(sessions))
	require.EqualValues(b, (done+sessions)/2/sessions*sessions, e.LastToken(), "every acquire was granted")
	b.ReportMetric(float64(done)/b.Elapsed().Seconds(), "commands/s")
	if computed > 0 {
		b.ReportMetric(float64(done)/computed.Seconds(), "commands/cpu-s")
	}
}

// newMillionLockEngine returns an engine in which 100 sessions hold 1,000,000 locks.
func newMillionLockEngine(tb testing.TB) *Engine {
	tb.Helper()
	const sessions, each = 100, 10_000
	e := newEngineWithSessions(tb, sessions)
	for i := range each {
		b := Batch{Time: 1}
		for s := range sessions {
			b.Commands = append(b.Commands, &Acquire{
				Request: Request{Session: SessionID(s + 1), Sequence: uint64(i + 1), AckedThrough: uint64(i)},
				Owner:   1, Path: fmt.Sprintf("/million/%03d/%05d", s, i), Mode: Exclusive,
			})
		}
		e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: b})
	}
	require.EqualValues(tb, sessions*each, e.Counts().Grants)
	return e
}

func liveHeapBytes() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// This benchmark reports the live heap size while a million locks are held.
func BenchmarkMillionLocks(b *testing.B) {
	for b.Loop() {
		before := liveHeapBytes()
		e := newMillionLockEngine(b)
		b.ReportMetric((liveHeapBytes()-before)/(1<<20), "live-MB")
		runtime.KeepAlive(e)
	}
}

func BenchmarkAppendBatch(b *testing.B) {
	batch := newAcquireReleaseLoad(64).nextBatch(0, 1)
	buf := AppendBatch(nil, batch)
	b.SetBytes(int64(len(buf)))
	b.ReportAllocs()
	for b.Loop() {
		buf = AppendBatch(buf[:0], batch)
	}
}

func BenchmarkDecodeBatch(b *testing.B) {
	data := AppendBatch(nil, newAcquireReleaseLoad(64).nextBatch(0, 1))
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeBatch(data); err != nil {
			b.Fatal(err)
		}
	}
}

// This benchmark reports the snapshot cost per held lock.
func BenchmarkWriteSnapshot(b *testing.B) {
	view := newEngineWithLocks(b, 10_000).View()
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += 10_000 {
		if err := view.WriteSnapshot(io.Discard); err != nil {
			b.Fatal(err)
		}
	}
}

// Each iteration restores 400,000 Redis keys that were not created in path order.
func BenchmarkRestore(b *testing.B) {
	const n = 400_000
	d := &testDriver{tb: b, e: newEngineWithSessions(b, 0)}
	for i := range n {
		d.now += LogTime(time.Millisecond)
		k := KeyChange{Path: fmt.Sprintf("/redis/0/job:%08x", uint32(i)*0x9e3779b1), Action: KeyPut, Data: "v", Hold: time.Hour}
		d.mustApply(&ChangeKeys{SecretHash: testHash(i), Principal: "bench", Label: "redis 10.0.0.1", Host: "10.0.0.1", Keys: []KeyChange{k}})
	}
	image := encodeSnapshot(b, d.e)
	d.e = nil
	before := liveHeapBytes()
	reportCPUPerOp(b, func() {
		var err error
		d.e, err = Restore(bytes.NewReader(image), Config{})
		require.NoError(b, err)
	})
	b.ReportMetric((liveHeapBytes()-before)/n, "B/key")
	runtime.KeepAlive(d)
	runtime.KeepAlive(image)
}

// Each iteration queues a waiter on a full semaphore, releases the oldest grant and computes the digest.
func BenchmarkFullSemaphore(b *testing.B) {
	for _, n := range []int{10, 50_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			d := newTestDriver(b, 1, SetRules{DeadlockScheme: SchemeDetect})
			owner := OwnerID(0)
			acquire := func() {
				owner++
				d.mustApply(&Acquire{
					Request: d.nextHeader(0), Owner: owner, Path: "/s", Mode: mode.Permit, Permits: 1, TotalPermits: uint32(n), Wait: WaitForever,
				})
			}
			for range n {
				acquire()
			}
			reportCPUPerOp(b, func() {
				acquire()
				d.mustApply(&Release{Request: d.nextHeader(0), Owner: owner - OwnerID(n), Path: "/s", Token: d.e.lastToken + 1 - Token(n)})
				d.e.Digest()
			})
		})
	}
}

func newEngineWithLocks(tb testing.TB, n int) *Engine {
	tb.Helper()
	e := newEngineWithSessions(tb, 1)
	for i := range n {
		e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: 1, Commands: []Command{&Acquire{
			Request: Request{Session: 1, Sequence: uint64(i + 1), AckedThrough: uint64(i)},
			Owner:   1, Path: fmt.Sprintf("/held/%06d", i), Mode: Exclusive,
		}}}})
	}
	return e
}

// This benchmark computes the digest after every entry, as the simulator does.
func BenchmarkDigestAtEveryEntry(b *testing.B) {
	e := newEngineWithSessions(b, 64)
	p := newAcquireReleaseLoad(64)
	b.ReportAllocs()
	done := 0
	for n := 0; done < b.N; n++ {
		done += len(e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: p.nextBatch(n, LogTime(n))}).Results)
		e.Digest()
	}
}

// BenchmarkKeys measures the cost of one key change, with 64 clients making 25,000 changes per second.
func BenchmarkKeys(b *testing.B) {
	e, commands := newEngineWithSessions(b, 0), make([]Command, 64)
	for i := range commands {
		k := KeyChange{Path: fmt.Sprint("/redis/0/orders:", i), Action: KeyPut, Data: "0123456789abcdef", Hold: time.Minute}
		commands[i] = &ChangeKeys{Principal: "p", Label: "redis 10.0.0.1", Keys: []KeyChange{k}}
	}
	for n := 0; n < b.N; n += len(commands) {
		for i, c := range commands {
			binary.BigEndian.PutUint64(c.(*ChangeKeys).SecretHash[:], uint64(1+n+i))
		}
		batch := Batch{Time: e.logTime + LogTime(2500*time.Microsecond), Commands: commands}
		for i, result := range e.Apply(Entry{Index: e.appliedIndex + 1, Term: e.appliedTerm, Batch: batch}).Results {
			k, response := &commands[i].(*ChangeKeys).Keys[0], result.(*Keys)
			if !response.Changed {
				b.Fatal(response)
			}
			k.ExpectedToken, k.ExpectedExpiry, k.Action = response.Keys[0].Token, response.Keys[0].ExpiresAt, KeyPut+KeyDelete-k.Action
		}
	}
}

const benchLimiterCount = 10_000

// benchKey returns the limiter key for the nth call. Successive keys are scattered to mimic hashes.
func benchKey(n int) string {
	return fmt.Sprintf("%016x%016[1]x", uint64(n%benchLimiterCount)*0x9e3779b97f4a7c15)
}

// newDailyLimitTake returns the nth request. The request is always allowed, and its limiter does not expire
// during the benchmark.
func newDailyLimitTake(n int) Command {
	return &TakePermits{Principal: "bench", RequestHash: testHash(n), Limits: []RateLimit{
		{Path: "/bench/limit", Key: benchKey(n), Rate: 1000, Period: 24 * time.Hour, Burst: 1_000_000, Cost: 1},
	}}
}

// BenchmarkMemoryOfLimiters reports the heap after a million calls on 10,000 limiters, and again
// after the retry window.
func BenchmarkMemoryOfLimiters(b *testing.B) {
	for b.Loop() {
		d := &testDriver{tb: b, e: newEngineWithSessions(b, 0), now: 1}
		before := liveHeapBytes()
		for n := range 1_000_000 {
			d.mustApply(newDailyLimitTake(n))
		}
		b.ReportMetric((liveHeapBytes()-before)/(1<<20), "MiB-peak")
		d.now += LogTime(ReceiptRetention)
		for d.e.Counts().RateReceipts > 0 {
			d.mustApply(&Tick{Term: 1})
		}
		require.EqualValues(b, benchLimiterCount, d.e.Counts().Limiters)
		b.ReportMetric((liveHeapBytes()-before)/benchLimiterCount, "B/limiter")
		runtime.KeepAlive(d)
	}
}

// BenchmarkTakeVersusAcquire compares calls on 10,000 limiters with acquires of 10,000 locks, at
// 10,000 calls per second of log time. cpu-ns/call excludes the releases, and includes the expiry of
// rate limit receipts.
func BenchmarkTakeVersusAcquire(b *testing.B) {
	for _, kind := range []string{"take", "acquire", "lease"} {
		b.Run(kind, func(b *testing.B) {
			e, sessions := newEngineWithSessions(b, 1), newAcquireReleaseLoad(1)
			apply := func(command func(i int) Command) time.Duration {
				commands := make([]Command, benchLimiterCount)
				for i := range commands {
					commands[i] = command(i)
				}
				began := processCPUTime()
				for chunk := range chunkCommands(commands, 50) {
					out := e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Time: e.Time() + LogTime(5*time.Millisecond), Commands: chunk}})
					if r, rejected := out.Results[0].(*Rejected); rejected {
						b.Fatal(r)
					}
				}
				return processCPUTime() - began
			}
			path := func(i int) string { return "/bench/" + benchKey(i) }
			var spent time.Duration
			calls := 0
			for ; b.Loop(); calls += benchLimiterCount {
				switch kind {
				case "take":
					spent += apply(func(i int) Command { return newDailyLimitTake(calls + i) })
				case "acquire":
					spent += apply(func(i int) Command {
						return &Acquire{Request: sessions.nextHeader(0), Owner: 1, Path: path(i), Mode: Exclusive}
					})
					apply(func(i int) Command {
						return &Release{Request: sessions.nextHeader(0), Owner: 1, Path: path(i), Token: Token(calls + i + 1)}
					})
				case "lease":
					spent += apply(func(i int) Command { return newLeaseCommand(calls+i, path(i)) })
					apply(func(i int) Command { return &ReleaseLease{SecretHash: testHash(calls + i), Principal: "p"} })
				}
			}
			b.ReportMetric(float64(spent)/float64(calls), "cpu-ns/call")
		})
	}
}
