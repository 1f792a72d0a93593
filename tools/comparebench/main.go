// Command comparebench benchmarks Lockstep against ZooKeeper, NATS JetStream, etcd and Redis on one
// machine. A single load generator drives each system through its usual Go client. It is a separate
// module to keep those clients out of Lockstep's dependencies.
//
// With the argument "libraries", it instead compares each Lockstep client library with ZooKeeper
// and NATS clients in the same language. That load comes from the programs in the workers directory.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

// options holds the command-line flags. See parseFlags for their descriptions.
type options struct {
	lockstepdPath, baselinePath          string
	workersDir                           string
	serviceNames                         []string
	experimentNames                      []string
	clientCounts, overloadClientCounts   clientCountsFlag
	sharedConnCount                      int
	idleClientCount                      int
	repetitions                          int
	duration, warmupDuration             time.Duration
	roundTripDuration, jvmWarmupDuration time.Duration
	jsonFile, chartFile                  string

	// libraries applies only to the comparison of client libraries. See parseLibraryFlags.
	libraries []library
}

// addServiceFlags defines the flags that choose the services and say how to start them.
func (o *options) addServiceFlags(f *flag.FlagSet, peers ...string) {
	o.serviceNames = append([]string{lockstepName}, peers...)
	known := strings.ToLower(strings.Join(o.serviceNames, ","))
	f.Func("services", "the `services` to measure; Lockstep is always included (default "+known+")", func(text string) error {
		o.serviceNames = []string{lockstepName}
		for field := range strings.SplitSeq(text, ",") {
			if i := slices.IndexFunc(peers, func(name string) bool { return strings.EqualFold(name, field) }); i >= 0 {
				o.serviceNames = append(o.serviceNames, peers[i])
			} else if !strings.EqualFold(lockstepName, field) {
				return errors.New("expected one or more of " + known)
			}
		}
		return nil
	})
	f.StringVar(&o.lockstepdPath, "lockstepd", "bin/lockstepd", "the server to measure")
	f.StringVar(&o.baselinePath, "baseline", "", "a second lockstepd `binary` to compare with")
	f.StringVar(&o.workersDir, "workers", "bin/workers", "the `directory` in which make installed ZooKeeper and the workers")
	f.DurationVar(&o.jvmWarmupDuration, "jvm-warmup", 30*time.Second, "warmup time for ZooKeeper, and for each Java client")
}

// selectServices returns the services of an experiment that the flags have chosen.
func (o *options) selectServices(e experiment) (names []string) {
	for _, name := range e.services {
		if name == leaderRedisPortName || slices.Contains(o.serviceNames, name) {
			names = append(names, name)
		}
		if name == lockstepName && o.baselinePath != "" {
			names = append(names, baselineName)
		}
	}
	return names
}

// clientCountsFlag holds an ascending list.
type clientCountsFlag []int

func (f *clientCountsFlag) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*f), "[]"), " ", ",")
}

func (f *clientCountsFlag) Set(text string) error {
	*f = nil
	for field := range strings.SplitSeq(text, ",") {
		count, err := strconv.Atoi(field)
		if err != nil || count < 1 {
			return errors.New("expected comma-separated positive integers")
		}
		*f = append(*f, count)
	}
	slices.Sort(*f)
	*f = slices.Compact(*f)
	return nil
}

func main() {
	// This binary embeds etcd and NATS, and re-executes itself to run their nodes.
	if len(os.Args) > 1 && os.Args[1] == etcdNodeCommand {
		etcdmain.Main(os.Args[1:])
		return
	}
	if len(os.Args) == 3 && os.Args[1] == natsNodeCommand {
		if err := runNATSNode(os.Args[2]); err != nil {
			log.Fatal(err)
		}
		return
	}
	args, parse, compare := os.Args[1:], parseFlags, run
	if len(args) > 0 && args[0] == librariesCommand {
		args, parse, compare = args[1:], parseLibraryFlags, compareLibraries
	}
	o, err := parse(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(64)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // exit immediately on a second signal
	err = compare(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (options, error) {
	o := options{clientCounts: clientCountsFlag{1, 16, 64, 256}, overloadClientCounts: clientCountsFlag{256, 1024, 4096}}
	var known []string
	for _, e := range experiments {
		known = append(known, e.name)
	}
	f := flag.NewFlagSet("peers", flag.ExitOnError)
	rows := f.String("rows", strings.Join(known, ","), "what to measure")
	o.addServiceFlags(f, zooKeeperName, natsName, etcdName, redisName)
	f.Var(&o.clientCounts, "clients", "client `counts` for the pairs experiment")
	f.Var(&o.overloadClientCounts, "overload", "client `counts` for the overload experiment")
	f.IntVar(&o.idleClientCount, "many", 1000, "the number of clients for connect and idle-clients")
	f.IntVar(&o.sharedConnCount, "connections", 4, "number of shared connections")
	f.IntVar(&o.repetitions, "runs", 5, "number of runs per measurement")
	f.DurationVar(&o.duration, "duration", 1500*time.Millisecond, "duration of each load measurement")
	f.DurationVar(&o.roundTripDuration, "rtt-duration", 5*time.Second, "duration of each load measurement in the rtt rows")
	f.DurationVar(&o.warmupDuration, "warmup", 300*time.Millisecond, "warmup time before each measurement")
	f.StringVar(&o.jsonFile, "json", "", "write every measurement to this `file`")
	f.StringVar(&o.chartFile, "picture", "", "write a throughput and latency chart to this SVG `file`")
	_ = f.Parse(args) // exits on error
	o.experimentNames = strings.Split(*rows, ",")
	for _, row := range o.experimentNames {
		if !slices.Contains(known, row) {
			return o, fmt.Errorf("invalid --rows %s: expected one or more of %s", *rows, strings.Join(known, ","))
		}
	}
	if o.repetitions < 1 || o.sharedConnCount < 1 || o.idleClientCount < 1 || o.duration <= 0 ||
		o.roundTripDuration <= 0 || o.jvmWarmupDuration <= 0 || o.warmupDuration < 0 {
		return o, errors.New("runs, connections, clients and duration must be positive")
	}
	return o, nil
}

// run executes the selected experiments. If one fails, it still reports the others.
func run(ctx context.Context, o options) error {
	chosen := slices.DeleteFunc(slices.Clone(experiments), func(e experiment) bool { return !slices.Contains(o.experimentNames, e.name) })
	if slices.ContainsFunc(chosen, func(e experiment) bool { return slices.Contains(o.selectServices(e), redisName) }) {
		if err := checkRedisInstalled(); err != nil {
			return err
		}
	}
	b := &benchRunner{options: o, startTime: time.Now()}
	var errs []error
	for _, e := range chosen {
		if ctx.Err() != nil {
			break
		}
		if err := b.runExperiment(ctx, e); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", e.name, err))
		}
	}
	fmt.Print(formatMarkdown(b.results, o))
	if o.jsonFile != "" {
		errs = append(errs, b.results.writeJSON(o.jsonFile))
	}
	if o.chartFile != "" && b.results.hasExperiment(experimentLockCycles) {
		errs = append(errs, os.WriteFile(o.chartFile, []byte(renderChart(b.results, o.clientCounts)), 0o644))
	}
	return errors.Join(append(errs, ctx.Err())...)
}
