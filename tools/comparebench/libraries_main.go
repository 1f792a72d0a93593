package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"
)

// librariesCommand is the argument that selects the comparison of client libraries.
const librariesCommand = "libraries"

func parseLibraryFlags(args []string) (options, error) {
	o := options{clientCounts: clientCountsFlag{1, 16, 64}}
	knownRows := []string{experimentCycles, experimentHandoffs, experimentDelay, experimentFirstLock}
	var knownClients []string
	for _, l := range libraries {
		knownClients = append(knownClients, l.name)
	}
	f := flag.NewFlagSet("peers "+librariesCommand, flag.ExitOnError)
	clients := f.String("clients", strings.Join(knownClients, ","), "the Lockstep clients to measure")
	rows := f.String("rows", strings.Join(knownRows, ","), "what to measure")
	o.addServiceFlags(f, zooKeeperName, natsName)
	skipsPeers := f.Bool("no-peers", false, "the same as --services lockstep")
	f.Var(&o.clientCounts, "callers", "caller `counts` for the cycles experiment")
	f.IntVar(&o.repetitions, "runs", 3, "number of runs per measurement")
	f.DurationVar(&o.duration, "duration", 2*time.Second, "duration of each load measurement")
	f.DurationVar(&o.warmupDuration, "warmup", time.Second, "warmup time for each client process, except in Java")
	f.StringVar(&o.jsonFile, "json", "", "write every measurement to this `file`")
	_ = f.Parse(args) // exits on error
	if *skipsPeers {
		o.serviceNames = []string{lockstepName}
	}
	o.experimentNames = strings.Split(*rows, ",")
	for _, row := range o.experimentNames {
		if !slices.Contains(knownRows, row) {
			return o, fmt.Errorf("invalid --rows %s: expected one or more of %s", *rows, strings.Join(knownRows, ","))
		}
	}
	for name := range strings.SplitSeq(*clients, ",") {
		i := slices.Index(knownClients, name)
		if i < 0 {
			return o, fmt.Errorf("invalid --clients %s: expected one or more of %s", *clients, strings.Join(knownClients, ","))
		}
		o.libraries = append(o.libraries, libraries[i])
	}
	if o.repetitions < 1 || o.duration <= 0 || o.warmupDuration < 0 || o.jvmWarmupDuration <= 0 {
		return o, errors.New("runs, duration and jvm-warmup must be positive, and warmup must not be negative")
	}
	return o, nil
}

// compareLibraries runs the delay experiment and the others on separate clusters. If one part fails, it still
// reports the other.
func compareLibraries(ctx context.Context, o options) error {
	b := &benchRunner{options: o, startTime: time.Now()}
	var errs []error
	runOnClusters := func(name string, delay time.Duration, rows []string) {
		services := []string{lockstepName, zooKeeperName}
		if slices.Contains(rows, experimentCycles) {
			services = append(services, natsName)
		}
		errs = append(errs, b.runExperiment(ctx, experiment{
			name: name, services: services, roundTripDelay: delay,
			run: func(b *benchRunner, ctx context.Context) error { return b.measureLibraries(ctx, rows) },
		}))
	}
	if rows := slices.DeleteFunc(slices.Clone(o.experimentNames), func(row string) bool { return row == experimentDelay }); len(rows) > 0 {
		runOnClusters("loopback", 0, rows)
	}
	if slices.Contains(o.experimentNames, experimentDelay) && ctx.Err() == nil {
		runOnClusters(experimentDelay, delayRoundTrip, []string{experimentDelay})
	}
	fmt.Print(formatLibraryMarkdown(b.results, o))
	if o.jsonFile != "" {
		errs = append(errs, b.results.writeJSON(o.jsonFile))
	}
	return errors.Join(errs...)
}
