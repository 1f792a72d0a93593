package backup

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
)

func newMillionLockEngine(b *testing.B) *engine.Engine {
	b.Helper()
	e := engine.New(engine.DefaultConfig(1))
	var sequence [20]uint64
	var commands []engine.Command
	flush := func() {
		e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: engine.Batch{Time: 1, Commands: commands}})
		commands = nil
	}
	for i := range sequence {
		commands = append(commands,
			&engine.OpenSession{SecretHash: [32]byte{byte(i + 1)}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"})
	}
	flush()
	for i := range 1_000_000 {
		s := i % len(sequence)
		sequence[s]++
		commands = append(commands, &engine.Acquire{
			Request: engine.Request{Session: engine.SessionID(s + 1), Sequence: sequence[s], AckedThrough: sequence[s] - 1},
			Owner:   1, Path: fmt.Sprintf("/many/%d/%07d", s, i), Mode: engine.Exclusive,
		})
		if len(commands) == 500 {
			flush()
		}
	}
	if e.Counts().Grants != 1_000_000 {
		b.Fatal(e.Counts())
	}
	return e
}

// BenchmarkRequestsDuringABackup measures apply latency at one entry per millisecond, with and without
// a concurrent backup of a million locks.
func BenchmarkRequestsDuringABackup(b *testing.B) {
	e, clock := newMillionLockEngine(b), clockwork.NewRealClock()
	for _, c := range []struct {
		name string
		save bool
	}{{"without a backup", false}, {"during a backup", true}} {
		b.Run(c.name, func(b *testing.B) {
			var waits []time.Duration
			for b.Loop() {
				view, done := e.View(), make(chan struct{})
				go func() {
					defer close(done)
					if !c.save {
						clock.Sleep(3 * time.Second)
					} else if err := Write(io.Discard, Header{}, ThrottleStateImage(view, clock)); err != nil {
						b.Error(err)
					}
				}()
				ticker := clock.NewTicker(time.Millisecond)
				for running := true; running; {
					select {
					case at := <-ticker.Chan():
						e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: engine.Batch{Time: 1, Commands: []engine.Command{&engine.Tick{Term: 1}}}})
						waits = append(waits, clock.Since(at))
					case <-done:
						running = false
					}
				}
				ticker.Stop()
			}
			slices.Sort(waits)
			b.ReportMetric(waits[len(waits)/2].Seconds()*1e3, "p50-ms")
			b.ReportMetric(waits[len(waits)*99/100].Seconds()*1e3, "p99-ms")
			b.ReportMetric(waits[len(waits)-1].Seconds()*1e3, "max-ms")
		})
	}
}
