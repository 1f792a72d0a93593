package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

// bench conducts experiments and keeps their results.
type bench struct {
	options
	began   time.Time
	results results
	// services are those of the present experiment, by name.
	services map[string]service
}

// conduct makes an experiment on new services, so that it does not pay for what an earlier one left behind. An experiment that
// fails leaves no results.
func (b *bench) conduct(ctx context.Context, e experiment) error {
	dir, err := os.MkdirTemp("", "lockstep-peers-") // one disk for all
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	b.progress("%s: starting %v", e.name, e.services)
	b.services = map[string]service{}
	for _, name := range e.services {
		s, err := starters[name](dir, b.options)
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

// inTurns measures the cells one after the other, once for each run. Each run begins with the next cell, so that none is always
// the first. A disturbance of the machine that lasts longer than a run affects all cells, and hardly their ratios.
func (b *bench) inTurns(ctx context.Context, cells []cell, measure func(ctx context.Context, c cell, run int) (sample, error)) error {
	for run := range b.runs {
		for i := range cells {
			c := cells[(run+i)%len(cells)]
			if err := until(ctx, b.services[c.Service].ready); err != nil {
				return fmt.Errorf("%s: %w", c.Service, err)
			}
			runtime.GC() // of what the clients before have left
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

// shape returns the usual set of clients of a cell, in which each client has its own lock.
func (b *bench) shape(c cell) shape {
	s := shape{clients: c.Clients, connections: c.Clients, locks: c.Clients}
	if c.Shared {
		s.connections = min(c.Clients, b.connections)
	}
	return s
}

// load measures a new set of clients under load.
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
