package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// redisPort is one node's Redis port in a three-node cluster. It is benchmarked with the same clients as Redis.
type redisPort struct {
	redisServer
	data string
	node int
}

// startPort starts a cluster and returns the leader's Redis port.
func startPort(s serviceSetup) (service, error) {
	p := &redisPort{data: filepath.Join(s.dir, "lockstep")}
	return p, p.start(s.dir, "lockstep", s.lockstepd, "dev", "--data", p.data, "--redis", "127.0.0.1:0")
}

func (p *redisPort) ready(ctx context.Context) error {
	var cluster struct{ Members []struct{ Redis string } }
	text, err := os.ReadFile(filepath.Join(p.data, "dev.json"))
	err = errors.Join(err, json.Unmarshal(text, &cluster))
	if err != nil {
		return err
	}
	p.address = cluster.Members[p.node].Redis
	return p.redisServer.ready(ctx)
}

// habit describes a Redis client's locking pattern.
type habit struct {
	// pause is the retry delay, work is how long a client holds the lock, and away is the delay after a
	// release. If away is zero, the same client usually reacquires the lock.
	pause, work, away time.Duration
}

// portLoad is a workload to run against both Redis and Lockstep's Redis ports.
type portLoad struct {
	what           string
	clients, locks int
	habit
}

var portLoads = []portLoad{
	{"64 clients with a lock each", 64, 64, habit{}},
	{"16 poll without a pause", waiters, 1, habit{}},
	{"16 poll every 1 ms", waiters, 1, habit{pause: time.Millisecond}},
	{"16 poll every 10 ms", waiters, 1, habit{pause: 10 * time.Millisecond}},
	{"16 poll every 10 ms and work for 1 ms", waiters, 1, habit{pause: 10 * time.Millisecond, work: time.Millisecond}},
	{
		"16 poll every 10 ms, work for 1 ms and stay away for 10 ms", waiters, 1,
		habit{pause: 10 * time.Millisecond, work: time.Millisecond, away: 10 * time.Millisecond},
	},
}

func (b *bench) ports(ctx context.Context) error {
	sleep(ctx, 3*time.Second) // wait for the first node to become the leader
	follower := *b.services[leaderName].(*redisPort)
	follower.node, b.services[followerName] = 1, &follower
	for _, l := range portLoads {
		all := cells(l.what, l.clients, leaderPort, redisEach, followerPort)
		err := b.inTurns(ctx, all, func(ctx context.Context, c cell, _ int) (sample, error) {
			of := b.shape(c)
			of.locks = l.locks
			b.services[c.Service].(interface{ adopt(habit) }).adopt(l.habit)
			return b.load(ctx, c, of, b.warmup)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *report) ofPorts() {
	for _, c := range []column{leaderPort, followerPort} {
		for _, l := range portLoads {
			if r.has(l.what) {
				r.ratio(c.Service+": "+l.what+", of Redis", cell{l.what, l.clients, c}, cell{l.what, l.clients, redisEach})
			}
		}
	}
}

// ofPollers adds the fairness table for polling clients.
func (r *report) ofPollers() {
	polling := slices.DeleteFunc(slices.Clone(portLoads), func(l portLoad) bool { return l.locks > 1 || !r.has(l.what) })
	if len(polling) == 0 {
		return
	}
	r.head("grants to the last holder, %; acquire p99, ms", leaderName, redisName)
	for _, l := range polling {
		fields := []string{l.what}
		for _, c := range []column{leaderPort, redisEach} {
			of := cell{l.what, l.clients, c}
			fields = append(fields, fmt.Sprintf("%.0f; %s", r.of(of, again).median(), number(r.of(of, p99).median())))
		}
		r.line(fields...)
	}
}
