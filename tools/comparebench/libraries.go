package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

// The experiments that compare client libraries, for --rows.
const (
	experimentCycles    = "cycles"
	experimentHandoffs  = "handoffs"
	experimentDelay     = "delay"
	experimentFirstLock = "first-lock"
)

const (
	delayRoundTrip   = 30 * time.Millisecond
	delayCallerCount = 64
	// queueTime is how long a holder keeps the lock when handoff latency is measured, so that the waiter
	// has joined the queue before the release.
	queueTime = 25 * time.Millisecond
)

// library is a Lockstep client and the ZooKeeper and NATS clients that it is compared with.
type library struct {
	name, title, zooKeeperClient, natsClient string
	// command starts a worker that is installed in dir.
	command func(dir string) []string
}

var libraries = []library{
	{"go", "Go", "go-zookeeper/zk", "nats.go", func(dir string) []string { return []string{dir + "/golang"} }},
	{"python", "Python threads", "kazoo", "nats-py", func(dir string) []string { return pythonCommand(dir, "threads") }},
	{"asyncio", "asyncio", "aiozk", "nats-py", func(dir string) []string { return pythonCommand(dir, "asyncio") }},
	{"typescript", "TypeScript", "node-zookeeper-client", "@nats-io/kv", func(dir string) []string {
		return []string{"node", dir + "/typescript/worker.js"}
	}},
	{"java", "Java", "Curator", "jnats", func(dir string) []string {
		classPath := fmt.Sprintf("%[1]s/classes:%[1]s/lockstep/*:%[1]s/peers/*", filepath.Join(dir, "java"))
		return []string{"java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath, "Worker"}
	}},
}

func pythonCommand(dir, style string) []string {
	return []string{dir + "/python/bin/python", dir + "/python/worker.py", style}
}

func (l library) newCase(experiment string, callerCount int, service string) benchCase {
	return benchCase{l.name + " " + experiment, callerCount, serviceConfig{service, true /* shared connections */}}
}

// separatePaths returns the same paths every time, so that ZooKeeper's parent nodes exist after the warmup.
func (l library) separatePaths(count int) (paths []string) {
	for i := range count {
		paths = append(paths, fmt.Sprintf("/%s-%d", l.name, i))
	}
	return paths
}

// measureLibraries runs the given experiments for each selected library.
func (b *benchRunner) measureLibraries(ctx context.Context, experiments []string) error {
	for _, l := range b.libraries {
		r := &libraryRunner{benchRunner: b, library: l, envs: map[string][]string{}, workers: map[string][]*worker{}}
		if err := errors.Join(r.runExperiments(ctx, experiments), r.stopWorkers()); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

// libraryRunner measures one library and its peers. Its maps are keyed by service name.
type libraryRunner struct {
	*benchRunner
	library
	envs    map[string][]string
	workers map[string][]*worker
}

func (r *libraryRunner) runExperiments(ctx context.Context, experiments []string) error {
	services, workerCount := slices.Sorted(maps.Keys(r.servicesByName)), 1
	if slices.Contains(experiments, experimentHandoffs) {
		workerCount = 2
	}
	for _, service := range services {
		if err := r.startWarmWorkers(ctx, service, workerCount); err != nil {
			return fmt.Errorf("%s: %w", service, err)
		}
	}
	for _, experiment := range experiments {
		callerCounts, measure := []int(r.clientCounts), r.measureCallers
		switch experiment {
		case experimentHandoffs:
			callerCounts, measure = []int{contenderCount}, r.measureContenders
		case experimentDelay:
			callerCounts = []int{delayCallerCount}
		case experimentFirstLock:
			callerCounts, measure = []int{1}, r.measureFirstLock
		}
		for _, n := range callerCounts {
			var cases []benchCase
			for _, service := range services {
				if service != natsName || experiment == experimentCycles { // the NATS workers cannot wait for a lock
					cases = append(cases, r.newCase(experiment, n, service))
				}
			}
			if err := r.measureInterleaved(ctx, cases, measure); err != nil {
				return err
			}
		}
	}
	return r.checkLeadersUnchanged(ctx)
}

func (r *libraryRunner) startWarmWorkers(ctx context.Context, service string, count int) (err error) {
	r.logProgress("warming up the %s client of %s", r.name, service)
	r.envs[service], err = r.servicesByName[service].(workerHost).workerEnv(ctx)
	if err != nil {
		return err
	}
	paths := r.separatePaths(max(delayCallerCount, slices.Max(r.clientCounts)))
	loads := []workerLoad{{duration: r.warmupDuration, paths: paths}}
	if r.name == "java" { // the JVM compiles again for each new kind of load, which would dominate a short sample
		loads = []workerLoad{
			{duration: r.jvmWarmupDuration / 6, paths: paths[:1]},
			{duration: r.jvmWarmupDuration / 6, paths: slices.Repeat(paths[:1], contenderCount/2)},
			{duration: r.jvmWarmupDuration / 2, paths: paths},
			{duration: r.jvmWarmupDuration / 6, paths: paths[:1]},
		}
	}
	if service == natsName { // its workers only run uncontended cycles
		count = 1
		for i := range loads {
			loads[i].paths = paths[:len(loads[i].paths)]
		}
	}
	for range count {
		w, err := startWorker(ctx, r.command(r.workersDir), r.envs[service])
		if err != nil {
			return err
		}
		r.workers[service] = append(r.workers[service], w)
		for _, load := range loads {
			if _, err := w.runLoad(load); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *libraryRunner) stopWorkers() (err error) {
	for _, workers := range r.workers {
		for _, w := range workers {
			err = errors.Join(err, w.stop())
		}
	}
	return err
}

// checkLeadersUnchanged rejects measurements in which a client may have been connected to a follower.
func (r *libraryRunner) checkLeadersUnchanged(ctx context.Context) error {
	for service, before := range r.envs {
		after, err := r.servicesByName[service].(workerHost).workerEnv(ctx)
		if err != nil {
			return err
		}
		if !slices.Equal(before, after) {
			return fmt.Errorf("the %s leader changed during the run", service)
		}
	}
	return nil
}

// measureCallers measures throughput and CPU time with callers that share a client and have a lock each.
func (r *libraryRunner) measureCallers(_ context.Context, c benchCase, _ int) (metricSample, error) {
	w, s := r.workers[c.Service][0], r.servicesByName[c.Service]
	serverCPU, clientCPU, began := s.serverCPUTime(), processCPUTime(w.cmd.Process.Pid), time.Now()
	holds, err := w.runLoad(workerLoad{duration: r.duration, paths: r.separatePaths(c.ClientCount)})
	if err != nil {
		return nil, err
	}
	cycles := float64(len(holds))
	return metricSample{
		metricCycleRate:         cycles / time.Since(began).Seconds(),
		metricServerCPUPerCycle: (s.serverCPUTime() - serverCPU).Seconds() * 1e6 / cycles,
		metricClientCPUPerCycle: (processCPUTime(w.cmd.Process.Pid) - clientCPU).Seconds() * 1e6 / cycles,
	}, nil
}

// measureContenders measures the handoff rate with a long queue, and then the latency with one waiter.
func (r *libraryRunner) measureContenders(_ context.Context, c benchCase, _ int) (metricSample, error) {
	workers, path, began := r.workers[c.Service], r.separatePaths(1), time.Now()
	handoffs, err := runContenders(workers, workerLoad{duration: r.duration, paths: slices.Repeat(path, c.ClientCount/len(workers))})
	if err != nil {
		return nil, err
	}
	rate := float64(len(handoffs)) / time.Since(began).Seconds()
	latencies, err := runContenders(workers, workerLoad{duration: r.duration, holdTime: queueTime, paths: path})
	if err != nil {
		return nil, err
	}
	slices.Sort(latencies)
	n := len(latencies)
	return metricSample{
		metricHandoffRate: rate, metricHandoffP50: latencies[n/2].Seconds() * 1e3, metricHandoffP95: latencies[n*95/100].Seconds() * 1e3,
	}, nil
}

// runContenders runs a load on a single lock in all workers at once, and returns the handoff latencies.
func runContenders(workers []*worker, load workerLoad) ([]time.Duration, error) {
	holds := make([][]lockHold, len(workers))
	err := forEachParallel(len(workers), len(workers), func(i int) (err error) {
		holds[i], err = workers[i].runLoad(load)
		return err
	})
	if err != nil {
		return nil, err
	}
	return findHandoffs(slices.Concat(holds...))
}

// measureFirstLock measures the time from the start of a new process until it holds a lock.
func (r *libraryRunner) measureFirstLock(ctx context.Context, c benchCase, _ int) (metricSample, error) {
	began := readMonotonicClock()
	w, err := startWorker(ctx, r.command(r.workersDir), r.envs[c.Service])
	if err != nil {
		return nil, err
	}
	holds, err := w.runLoad(workerLoad{paths: r.separatePaths(1)})
	if err := errors.Join(err, w.stop()); err != nil {
		return nil, err
	}
	return metricSample{metricFirstLock: (holds[0].acquiredAt - began).Seconds() * 1e3}, nil
}
