// Command peers compares the throughput of Lockstep and of etcd with its own lock library, in
// acquire-release pairs a second. It measures them alternately on one machine and prints the
// ratios. It is a separate module to keep etcd out of the product's dependencies.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

// options configure the measurement.
type options struct {
	lockstep  string
	lockstepd string
	// clients has one row for each number of clients. They share at most connections connections.
	clients     []int
	connections int
	runs        int
	duration    time.Duration
	warmup      time.Duration
	json        bool
}

func main() {
	// This program also runs the nodes of etcd, whose command line it includes.
	if len(os.Args) > 1 && os.Args[1] == nodeCommand {
		etcdmain.Main(os.Args[1:])
		return
	}
	o, err := parse(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(64)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("peers", flag.ExitOnError)
	clients := f.String("clients", "1,16,64,256", "how many clients, one row each")
	output := f.String("o", "table", "table or json")
	f.StringVar(&o.lockstep, "lockstep", "bin/lockstep", "the command line that measures Lockstep")
	f.StringVar(&o.lockstepd, "lockstepd", "bin/lockstepd", "the server to measure")
	f.IntVar(&o.connections, "connections", 4, "over at most how many connections, on both")
	f.IntVar(&o.runs, "runs", 3, "how often each row is measured")
	f.DurationVar(&o.duration, "duration", 3*time.Second, "how long one measurement takes")
	f.DurationVar(&o.warmup, "warmup", time.Second, "what runs before it and is not counted")
	_ = f.Parse(args) // a wrong flag ends the program
	for n := range strings.SplitSeq(*clients, ",") {
		count, err := strconv.Atoi(n)
		if err != nil || count < 1 {
			return o, fmt.Errorf("--clients %s: want numbers from 1, separated by commas", *clients)
		}
		o.clients = append(o.clients, count)
	}
	if o.runs < 1 || o.connections < 1 || o.duration <= 0 || o.warmup < 0 || *output != "table" && *output != "json" {
		return o, fmt.Errorf("want at least one run, one connection and some time, and -o table or json")
	}
	o.json = *output == "json"
	return o, nil
}

// attempts bounds the attempts at one measurement. On a busy machine a node may miss its
// heartbeats, and an election invalidates a measurement.
const attempts = 5

func patiently(
	ctx context.Context, name string, clients int, o options, measure func(context.Context, int, options) (sample, error),
) (sample, error) {
	for attempt := 1; ; attempt++ {
		s, err := measure(ctx, clients, o)
		if err == nil || ctx.Err() != nil || attempt == attempts {
			return s, err
		}
		fmt.Fprintf(os.Stderr, "%s, %d clients: measured again after: %v\n", name, clients, err)
	}
}

// run starts both clusters and measures each row on both, alternately and as often as requested.
// The idle cluster costs little, because it only sends heartbeats.
func run(ctx context.Context, o options) error {
	dir, err := os.MkdirTemp("", "lockstep-peers-") // one disk for both
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	theirs, err := startEtcd(ctx, dir)
	if err != nil {
		return err
	}
	defer theirs.stop()
	ours, err := startLockstep(ctx, dir, o)
	if err != nil {
		return err
	}
	defer ours.stop()

	rows := make([]row, len(o.clients))
	for run := range o.runs {
		for i, n := range o.clients {
			fmt.Fprintf(os.Stderr, "%d clients, run %d of %d ...\n", n, run+1, o.runs)
			rows[i].Clients = n
			them, err := patiently(ctx, "etcd", n, o, theirs.measure)
			if err != nil {
				return err
			}
			us, err := patiently(ctx, "lockstep", n, o, ours.measure)
			if err != nil {
				return err
			}
			rows[i].add(us, them)
		}
	}
	return write(os.Stdout, rows, o.json)
}
