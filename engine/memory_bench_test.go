package engine

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"lockstep/api/lockpath"
)

// BenchmarkMemoryAtLimits reports worst-case memory use for each of the DefaultLimits. The documented
// memory requirement is the sum of these figures.
func BenchmarkMemoryAtLimits(b *testing.B) {
	const scale = 40
	long := strings.Repeat("x", lockpath.MaxBytes-40)
	for name, fill := range map[string]func(d *testDriver, i int) Command{
		"locks": func(d *testDriver, i int) Command {
			return &Acquire{Request: d.nextHeader(0), Owner: 1, Path: fmt.Sprintf("/%s/%d", long, i), Mode: Exclusive}
		},
		"locks above others": func(d *testDriver, i int) Command {
			return &Acquire{
				Request: d.nextHeader(0), Owner: 1, Path: fmt.Sprintf("/l/%d%s", i, strings.Repeat("/aaaaaaaaaaaaaa", 30)), Mode: Exclusive,
			}
		},
		"locks with one waiter": func(d *testDriver, i int) Command {
			return &Acquire{
				Request: d.nextHeader(0), Owner: OwnerID(i + 2),
				Path: fmt.Sprintf("/closed/%d%s", i, strings.Repeat("/aaaaaaaaaaaaaa", 30)), Mode: Exclusive, Wait: WaitForever,
			}
		},
		"waiting requests": func(d *testDriver, i int) Command {
			return &Acquire{Request: d.nextHeader(i % 200), Owner: OwnerID(i + 2), Path: "/l", Mode: Exclusive, Wait: WaitForever}
		},
		"grants of one lock": func(d *testDriver, i int) Command {
			return &Acquire{Request: d.nextHeader(i % 200), Owner: OwnerID(i + 2), Path: fmt.Sprintf("/shared/%d", i/100_000), Mode: Shared}
		},
		"outcomes": func(d *testDriver, i int) Command {
			if i%2 == 1 {
				return &Cancel{Request: d.nextHeader(i / 6000), TargetSequence: d.lastSequences[i/6000] - 1}
			}
			r := d.nextHeader(i / 6000)
			r.EventsSeenThrough = Position{}
			return &Acquire{Request: r, Owner: 2, Path: "/l", Mode: Exclusive, Wait: WaitForever}
		},
		"long responses": func(d *testDriver, i int) Command {
			r := d.nextHeader(i / 60)
			r.AckedThrough = 0
			c := &Acquire{Request: r, Owner: OwnerID(i + 1), Path: fmt.Sprintf("/%s/%d", long, i), Mode: Shared, Hold: time.Millisecond}
			for n := range MaxLocksPerRequest - 1 {
				c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: fmt.Sprintf("/%s/%d/%02d", long, i, n), Mode: Shared})
			}
			return c
		},
		"short responses": func(d *testDriver, i int) Command {
			r := d.nextHeader(i / 64)
			r.AckedThrough = 0
			return &Release{Request: r, Owner: 1, Path: "/none", Token: 1}
		},
		"values": func(d *testDriver, i int) Command {
			return &SetValue{Request: d.nextHeader(0), Path: fmt.Sprintf("/v/%d", i), Data: strings.Repeat("v", MaxValueBytes)}
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				limits := DefaultLimits()
				limits.Locks, limits.Sessions, limits.ValueBytes = limits.Locks/scale, limits.Sessions/scale, limits.ValueBytes/scale
				d := &testDriver{tb: b, lastSequences: make([]uint64, limits.Sessions), now: 1}
				before := liveHeapBytes()
				d.e = New(Config{Epoch: 1, Limits: limits})
				d.mustApply(&BecomeLeader{Node: "n", Term: 1})
				for i := range limits.Sessions {
					d.mustApply(&OpenSession{
						SecretHash: [32]byte{byte(i), byte(i >> 8), 1}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "p", Label: long[:MaxLabelBytes],
					})
				}
				sessions := liveHeapBytes() - before
				d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/l", Mode: IntentExclusive})
				d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/closed", Mode: Exclusive})
				n, last := 0, Result(nil)
				for ; n < int(limits.Sessions)*64; n++ {
					d.now++
					last = d.e.Apply(Entry{
						Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: d.now * 1000_000_0, Commands: []Command{fill(d, n)}},
					}).Results[0]
					d.seenThrough = Position{}
					if r, rejected := last.(*Rejected); rejected && r.Reason == ReasonResourceExhausted {
						break
					}
				}
				used := liveHeapBytes() - before - sessions
				b.ReportMetric(used*scale/(1<<20), "MiB")
				b.ReportMetric(sessions*scale/(1<<20), "MiB-sessions")
				b.ReportMetric(float64(n*scale), "things")
				b.Logf("%v, %v", last, d.e.UsageOf("p"))
				runtime.KeepAlive(d)
			}
		})
	}
}

// BenchmarkMemoryOfLeases compares actual and accounted memory for 100,000 leases and their receipts.
// The leases share one lock because lock records are limited separately by Limits.Locks.
func BenchmarkMemoryOfLeases(b *testing.B) {
	const n = 100_000
	for name, c := range map[string]struct {
		path, label, host, kind int
		waited                  bool
	}{"usual": {16, 32, 8, 0, false}, "largest": {lockpath.MaxBytes, MaxLabelBytes, MaxHostBytes, MaxClientKindBytes, true}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				d := &testDriver{tb: b, e: newEngineWithSessions(b, 0), now: 1}
				before := liveHeapBytes()
				report := func(what string) {
					d.e.Digest()
					b.ReportMetric((liveHeapBytes()-before)/n, "B/"+what)
					b.ReportMetric(float64(d.e.memoryBytes)/n, "charged/"+what)
				}
				for i := range n {
					a := newLeaseCommand(i, fmt.Sprintf("/%0*d", c.path-1, 0))
					a.Mode, a.Label = Shared, fmt.Sprintf("%0*d", c.label, i)
					a.Host, a.ClientKind = strings.Repeat("h", c.host), strings.Repeat("k", c.kind)
					if c.waited {
						writer := newLeaseCommand(n+i, a.Path)
						writer.Wait, writer.Hold, a.Hold = WaitTimeout(MinWait), MinHold, MaxHold
						d.mustApply(writer)
						d.mustApply(a)
						d.now += LogTime(time.Second)
					}
					d.mustApply(a)
				}
				report("lease")
				for i := range n {
					d.mustApply(&ReleaseLease{SecretHash: testHash(i), Principal: "p"})
				}
				report("receipt")
			}
		})
	}
}
