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

// lockstepRedisPort is one node's Redis port in a three-node cluster. It is benchmarked with the
// same clients as Redis.
type lockstepRedisPort struct {
	redisServer
	dataDir   string
	nodeIndex int
}

// startRedisPort starts a cluster and returns the leader's Redis port.
func startRedisPort(s serviceSetup) (service, error) {
	p := &lockstepRedisPort{dataDir: filepath.Join(s.dir, "lockstep")}
	return p, p.start(s.dir, "lockstep", s.lockstepdPath, "dev", "--data", p.dataDir, "--redis", "127.0.0.1:0")
}

func (p *lockstepRedisPort) checkReady(ctx context.Context) error {
	var cluster struct{ Members []struct{ Redis string } }
	text, err := os.ReadFile(filepath.Join(p.dataDir, "dev.json"))
	err = errors.Join(err, json.Unmarshal(text, &cluster))
	if err != nil {
		return err
	}
	p.address = cluster.Members[p.nodeIndex].Redis
	return p.redisServer.checkReady(ctx)
}

type lockUsagePattern struct {
	// If delayAfterRelease, the delay after a release, is zero, the same client usually reacquires the lock.
	retryDelay, holdTime, delayAfterRelease time.Duration
}

// redisWorkload is a workload to run against both Redis and Lockstep's Redis ports.
type redisWorkload struct {
	name                   string
	clientCount, lockCount int
	lockUsagePattern
}

var redisWorkloads = []redisWorkload{
	{"64 clients with a lock each", 64, 64, lockUsagePattern{}},
	{"16 poll without a pause", contenderCount, 1, lockUsagePattern{}},
	{"16 poll every 1 ms", contenderCount, 1, lockUsagePattern{retryDelay: time.Millisecond}},
	{"16 poll every 10 ms", contenderCount, 1, lockUsagePattern{retryDelay: 10 * time.Millisecond}},
	{"16 poll every 10 ms and work for 1 ms", contenderCount, 1, lockUsagePattern{
		retryDelay: 10 * time.Millisecond, holdTime: time.Millisecond,
	}},
	{
		"16 poll every 10 ms, work for 1 ms and stay away for 10 ms", contenderCount, 1,
		lockUsagePattern{retryDelay: 10 * time.Millisecond, holdTime: time.Millisecond, delayAfterRelease: 10 * time.Millisecond},
	},
}

func (b *benchRunner) measureRedisPorts(ctx context.Context) error {
	sleep(ctx, 3*time.Second) // wait for the first node to become the leader
	follower := *b.servicesByName[leaderRedisPortName].(*lockstepRedisPort)
	follower.nodeIndex, b.servicesByName[followerRedisPortName] = 1, &follower
	for _, l := range redisWorkloads {
		all := b.newBenchCases(l.name, l.clientCount, configLeaderRedisPort, configRedisPerClient, configFollowerRedisPort)
		err := b.measureInterleaved(ctx, all, func(ctx context.Context, c benchCase, _ int) (metricSample, error) {
			topology := b.defaultTopology(c)
			topology.lockCount = l.lockCount
			b.servicesByName[c.Service].(interface{ setLockPattern(lockUsagePattern) }).setLockPattern(l.lockUsagePattern)
			return b.measureLoad(ctx, c, topology, b.warmupDuration)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *markdownReport) addRedisPortRatios() {
	for _, c := range []serviceConfig{configLeaderRedisPort, configFollowerRedisPort} {
		for _, l := range redisWorkloads {
			r.addRatioRow(c.Service+": "+l.name+", of Redis",
				benchCase{l.name, l.clientCount, c}, benchCase{l.name, l.clientCount, configRedisPerClient})
		}
	}
}

func (r *markdownReport) addFairnessTable() {
	polling := slices.DeleteFunc(slices.Clone(redisWorkloads),
		func(l redisWorkload) bool { return l.lockCount > 1 || !r.hasExperiment(l.name) })
	if len(polling) == 0 {
		return
	}
	configs := r.measuredConfigs(polling[0].name, configLeaderRedisPort, configRedisPerClient)
	header := []string{"grants to the last holder, %; acquire p99, ms"}
	for _, c := range configs {
		header = append(header, c.Service)
	}
	r.writeTableHeader(header...)
	for _, l := range polling {
		fields := []string{l.name}
		for _, c := range configs {
			key := benchCase{l.name, l.clientCount, c}
			fields = append(fields, fmt.Sprintf("%.0f; %s",
				r.seriesFor(key, metricReacquirePercent).median(), formatNumber(r.seriesFor(key, metricAcquireP99).median())))
		}
		r.writeTableRow(fields...)
	}
}
