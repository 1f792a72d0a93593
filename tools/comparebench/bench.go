package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

// bench runs experiments and collects their results.
type bench struct {
	options
	began   time.Time
	results results
	// services holds the current experiment's services by name.
	services map[string]service
}

// conduct runs an experiment against fresh servers to isolate it from earlier experiments. Results are
// discarded if it fails.
func (b *bench) conduct(ctx context.Context, e experiment) error {
	dir, err := os.MkdirTemp("", "lockstep-peers-") // all services use the same disk
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	b.progress("%s: starting %v", e.name, e.services)
	b.services = map[string]service{}
	for _, name := range e.services {
		s, err := starters[name](serviceSetup{dir, b.lockstepd, e.roundTrip})
		if err != nil {
			return err
		}
		defer s.stop()
		b.services[name] = s
	}
	for name, s := range b.services {
		if err := until(ctx, s.ready); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	before := b.results
	err = e.conduct(b, ctx)
	if err != nil {
		b.results = before
		b.progress("%s: %v", e.name, err)
	}
	return err
}

// inTurns measures every cell once per run, rotating the order between runs. Interleaving spreads
// machine noise across all cells, which keeps their ratios stable.
func (b *bench) inTurns(ctx context.Context, cells []cell, measure func(ctx context.Context, c cell, run int) (sample, error)) error {
	for run := range b.runs {
		for i := range cells {
			c := cells[(run+i)%len(cells)]
			if err := until(ctx, b.services[c.Service].ready); err != nil {
				return fmt.Errorf("%s: %w", c.Service, err)
			}
			runtime.GC() // collect garbage from the previous clients
			s, err := measure(ctx, c, run)
			if err != nil {
				return fmt.Errorf("%v, %d clients: %w", c.column, c.Clients, err)
			}
			b.record(c, run, s)
		}
	}
	return ctx.Err()
}

func (b *bench) record(c cell, run int, s sample) {
	b.results = append(b.results, result{c, run + 1, s})
	b.progress("%s, run %d of %d, %d clients, %v: %v", c.Row, run+1, b.runs, c.Clients, c.column, s)
}

func (b *bench) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0f s  %s\n", time.Since(b.began).Seconds(), fmt.Sprintf(format, args...))
}

// shape returns the default client setup for a cell, with one lock per client.
func (b *bench) shape(c cell) shape {
	s := shape{clients: c.Clients, connections: c.Clients, locks: c.Clients}
	if c.SharedConnections {
		s.connections = min(c.Clients, b.connections)
	}
	return s
}

// load connects a new set of clients, runs the workload and returns the measurements.
func (b *bench) load(ctx context.Context, c cell, of shape, warmup time.Duration) (sample, error) {
	clients, err := gather(ctx, b.services[c.Service], of)
	if err != nil {
		return nil, err
	}
	s, err := clients.load(ctx, warmup, b.duration)
	if n := clients.leave(ctx); err == nil {
		s[lost] = float64(n)
	}
	return s, err
}
