// Command comparebench benchmarks Lockstep against etcd and Redis on one machine. A single load
// generator drives each system through its usual Go client. It is a separate module to keep those
// clients out of Lockstep's dependencies.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

// options holds the command-line flags. See parse for their descriptions.
type options struct {
	lockstepd         string
	rows              []string
	clients, overload numbers
	connections       int
	many              int
	runs              int
	duration, warmup  time.Duration
	roundTripDuration time.Duration
	json, picture     string
}

// numbers is a flag that holds an ascending list of client counts.
type numbers []int

func (n *numbers) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*n), "[]"), " ", ",")
}

func (n *numbers) Set(text string) error {
	*n = nil
	for one := range strings.SplitSeq(text, ",") {
		count, err := strconv.Atoi(one)
		if err != nil || count < 1 {
			return errors.New("expected comma-separated positive integers")
		}
		*n = append(*n, count)
	}
	slices.Sort(*n)
	*n = slices.Compact(*n)
	return nil
}

func main() {
	// This binary embeds etcd and re-executes itself to run the etcd nodes.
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
	context.AfterFunc(ctx, stop) // exit immediately on a second signal
	err = run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	o := options{clients: numbers{1, 16, 64, 256}, overload: numbers{256, 1024, 4096}}
	var known []string
	for _, e := range experiments {
		known = append(known, e.name)
	}
	f := flag.NewFlagSet("peers", flag.ExitOnError)
	rows := f.String("rows", strings.Join(known, ","), "what to measure")
	f.StringVar(&o.lockstepd, "lockstepd", "bin/lockstepd", "the server to measure")
	f.Var(&o.clients, "clients", "client `counts` for the pairs experiment")
	f.Var(&o.overload, "overload", "client `counts` for the overload experiment")
	f.IntVar(&o.many, "many", 1000, "the number of clients for connect and idle-clients")
	f.IntVar(&o.connections, "connections", 4, "number of shared connections")
	f.IntVar(&o.runs, "runs", 5, "number of runs per measurement")
	f.DurationVar(&o.duration, "duration", 1500*time.Millisecond, "duration of each load measurement")
	f.DurationVar(&o.roundTripDuration, "rtt-duration", 5*time.Second, "duration of each load measurement in the rtt rows")
	f.DurationVar(&o.warmup, "warmup", 300*time.Millisecond, "warmup time before each measurement")
	f.StringVar(&o.json, "json", "", "write every measurement to this `file`")
	f.StringVar(&o.picture, "picture", "", "write a throughput and latency chart to this SVG `file`")
	_ = f.Parse(args) // exits on error
	o.rows = strings.Split(*rows, ",")
	for _, row := range o.rows {
		if !slices.Contains(known, row) {
			return o, fmt.Errorf("invalid --rows %s: expected one or more of %s", *rows, strings.Join(known, ","))
		}
	}
	if o.runs < 1 || o.connections < 1 || o.many < 1 || o.duration <= 0 || o.roundTripDuration <= 0 || o.warmup < 0 {
		return o, errors.New("runs, connections, clients and duration must be positive")
	}
	return o, nil
}

// run executes the selected experiments. If one fails, it still reports the others.
func run(ctx context.Context, o options) error {
	chosen := slices.DeleteFunc(slices.Clone(experiments), func(e experiment) bool { return !slices.Contains(o.rows, e.name) })
	if slices.ContainsFunc(chosen, func(e experiment) bool { return slices.Contains(e.services, redisName) }) {
		if err := findRedis(); err != nil {
			return err
		}
	}
	b := &bench{options: o, began: time.Now()}
	var errs []error
	for _, e := range chosen {
		if ctx.Err() != nil {
			break
		}
		if err := b.conduct(ctx, e); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", e.name, err))
		}
	}
	fmt.Print(markdown(b.results, o))
	if o.json != "" {
		errs = append(errs, b.results.write(o.json))
	}
	if o.picture != "" && b.results.has(rowPairs) {
		errs = append(errs, os.WriteFile(o.picture, []byte(picture(b.results, o.clients)), 0o644))
	}
	return errors.Join(append(errs, ctx.Err())...)
}
