// Package runner is the simulation's entry point. It reads a plan, runs it, and prints the history
// with one event per line, followed by a "result" line with the RunResult. It runs either as a
// WebAssembly guest or in a synctest bubble.
package runner

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/internal/testprobe"
	"lockstep/linearizability/history"
	"lockstep/sim/clock"
	"lockstep/sim/monitors"
	"lockstep/sim/world"
)

// Deps are the dependencies of Run. All fields are required.
type Deps struct {
	// Args holds the command-line flags. -mutants and -disable-oracles take comma-separated names.
	Args []string
	// Run reads the plan from Plan and writes the history to History. Log receives the logs of
	// nodes and clients.
	Plan    io.Reader
	History io.Writer
	Log     io.Writer
}

const historyBufferSize = 256 << 10

// Run executes the plan. It may leave goroutines running, so the process should exit afterward.
func Run(d Deps) error {
	flags := flag.NewFlagSet("world", flag.ContinueOnError)
	mutantList := flags.String("mutants", "", "comma-separated mutants to activate")
	disabledOracles := flags.String("disable-oracles", "", "comma-separated oracles to disable")
	timeLimit := flags.Duration("latest", 0, "virtual time limit for the run; 0 derives it from the plan")
	if err := flags.Parse(d.Args); err != nil {
		return err
	}
	text, err := io.ReadAll(d.Plan)
	if err != nil {
		return err
	}
	p, err := plan.Parse(string(text))
	if err != nil {
		return err
	}
	if err := testprobe.ActivateMutants(splitCommaList(*mutantList)...); err != nil {
		return err
	}
	out := bufio.NewWriterSize(d.History, historyBufferSize)
	clock := clock.NewTrueClock()
	recording := history.NewSequencingRecorder(clock.Now, history.NewWriter(out))
	recording.Record(world.HistoryHeader(p, splitCommaList(*mutantList)))
	checker := monitors.New(splitCommaList(*disabledOracles)...)
	checker.SetEventCounter(recording.Len)
	// Always format log records, so that enabling log output does not change the run.
	logger := slog.New(slog.NewTextHandler(d.Log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	w, err := world.New(p, world.Deps{Recorder: recording, Clock: clock, Monitors: checker, Logger: logger})
	if err != nil {
		return err
	}
	r := runWithTimeLimit(w, cmp.Or(*timeLimit, w.MaxDuration()), d.Log)
	if r.SimulatorError == "" {
		r.MonitorReport = checker.Report()
	}
	if err := recording.Err(); err != nil {
		return err
	}
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s %s\n", ResultLinePrefix, line)
	return out.Flush()
}

func splitCommaList(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}
