package checker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/host"
	"lockstep/sim/runner"
)

// Machine runs a simulation. It is implemented by wasm.Host and host.Native.
type Machine interface {
	Run(ctx context.Context, r host.Run) (host.Outcome, error)
}

var _ Machine = host.Native{}

// Simulate runs a plan in a guest and checks the history. It returns an error only if the plan could
// not be run or ctx was canceled.
func Simulate(ctx context.Context, m Machine, p plan.Plan, opts Options) (*Result, error) {
	began := time.Now() //nolint:forbidigo // measures wall-clock time
	playing := ctx
	if opts.Timeout > 0 {
		var cancel context.CancelFunc
		playing, cancel = context.WithTimeout(ctx, opts.Timeout)
		defer cancel()
	}
	var printed, logged bytes.Buffer
	stderr := io.MultiWriter(&logged, cmp.Or(opts.Log, io.Discard))
	args := []string{"-mutants=" + strings.Join(opts.Mutants, ","), "-disable-oracles=" + strings.Join(opts.Disabled, ",")}
	outcome, err := m.Run(playing, host.Run{
		Seed: p.Seed, Args: args, Stdin: strings.NewReader(p.String()), Stdout: &printed, Stderr: stderr,
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	text, report := splitOutput(printed.Bytes())
	if _, err := cmp.Or(opts.History, io.Discard).Write(text); err != nil {
		return nil, fmt.Errorf("checker: failed to write history: %w", err)
	}
	log, known, broken := read(text, report)
	stopped := errors.Is(err, host.ErrStopped)
	switch {
	case stopped:
		known.SimulatorError = fmt.Sprintf("the run took longer than %v", opts.Timeout)
	case err != nil:
		known.SimulatorError = fmt.Sprintf("%v: %s", err, crashMessage(logged.String()))
	case broken != nil:
		known.SimulatorError = broken.Error()
	}
	judged := make(chan *Result, 1)
	go func() { judged <- Check(log, p, known, opts) }()
	select {
	case j := <-judged:
		j.Digest, j.Stopped = outcome.Digest, stopped
		j.Wall = time.Since(began) //nolint:forbidigo // as above
		return j, nil
	case <-ctx.Done():
		// An oracle may search for minutes and cannot be stopped, so Simulate does not wait for it.
		return nil, context.Cause(ctx)
	}
}

// splitOutput splits the guest output into the history and the final result line.
func splitOutput(printed []byte) (text, report []byte) {
	end := bytes.LastIndex(printed, []byte("\n"+runner.ResultWord+" "))
	if end < 0 {
		end = bytes.LastIndexByte(printed, '\n')
	}
	return printed[:end+1], printed[end+1:]
}

// read parses a guest's output. It returns the readable part of the history even if there is an
// error.
func read(text, report []byte) (*history.Log, runner.RunResult, error) {
	var known runner.RunResult
	log, err := history.ReadAll(bytes.NewReader(text))
	if err != nil {
		return log, known, fmt.Errorf("failed to read history: %w", err)
	}
	body, found := bytes.CutPrefix(report, []byte(runner.ResultWord+" "))
	if !found {
		return log, known, errors.New("the guest exited without a result")
	}
	if err := json.Unmarshal(body, &known); err != nil {
		return log, known, fmt.Errorf("failed to read guest result: %w", err)
	}
	return log, known, nil
}

// crashMessage extracts the panic from a log, or the last few lines if there is none.
func crashMessage(log string) string {
	const limit = 40
	lines := strings.Split(strings.TrimSuffix(log, "\n"), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") {
			return strings.Join(lines[i:min(len(lines), i+limit)], "\n")
		}
	}
	return strings.Join(lines[max(0, len(lines)-limit):], "\n")
}
