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

// Simulator runs a simulation. It is implemented by wasm.Host and host.NativeRunner.
type Simulator interface {
	Run(ctx context.Context, r host.RunParams) (host.Outcome, error)
}

var _ Simulator = host.NativeRunner{}

// Simulate runs a plan in a guest and checks the history. It returns an error only if the plan could
// not be run or ctx was canceled.
func Simulate(ctx context.Context, simulator Simulator, p plan.Plan, opts Options) (*Result, error) {
	start := time.Now() //nolint:forbidigo // measures wall-clock time
	runCtx := ctx
	if opts.Timeout > 0 {
		var cancel context.CancelFunc
		runCtx, cancel = context.WithTimeout(ctx, opts.Timeout)
		defer cancel()
	}
	var printed, logged bytes.Buffer
	stderr := io.MultiWriter(&logged, cmp.Or(opts.LogOutput, io.Discard))
	args := []string{"-mutants=" + strings.Join(opts.Mutants, ","), "-disable-oracles=" + strings.Join(opts.DisabledOracles, ",")}
	outcome, err := simulator.Run(runCtx, host.RunParams{
		Seed: p.Seed, Args: args, Stdin: strings.NewReader(p.String()), Stdout: &printed, Stderr: stderr,
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	historyText, resultLine := splitGuestOutput(printed.Bytes())
	if _, err := cmp.Or(opts.HistoryOutput, io.Discard).Write(historyText); err != nil {
		return nil, fmt.Errorf("checker: failed to write history: %w", err)
	}
	log, reported, parseErr := parseGuestOutput(historyText, resultLine)
	timedOut := errors.Is(err, host.ErrStopped)
	switch {
	case timedOut:
		reported.SimulatorError = fmt.Sprintf("the run took longer than %v", opts.Timeout)
	case err != nil:
		reported.SimulatorError = fmt.Sprintf("%v: %s", err, crashMessage(logged.String()))
	case parseErr != nil:
		reported.SimulatorError = parseErr.Error()
	}
	resultCh := make(chan *Result, 1)
	go func() { resultCh <- Check(log, p, reported, opts) }()
	select {
	case res := <-resultCh:
		res.OutputDigest, res.TimedOut = outcome.Digest, timedOut
		if native, ok := simulator.(host.NativeRunner); ok {
			res.NativeBinary = native.BinaryPath
		}
		res.WallTime = time.Since(start) //nolint:forbidigo // as above
		return res, nil
	case <-ctx.Done():
		// An oracle may search for minutes and cannot be stopped, so Simulate does not wait for it.
		return nil, context.Cause(ctx)
	}
}

func splitGuestOutput(printed []byte) (historyText, resultLine []byte) {
	end := bytes.LastIndex(printed, []byte("\n"+runner.ResultLinePrefix+" "))
	if end < 0 {
		end = bytes.LastIndexByte(printed, '\n')
	}
	return printed[:end+1], printed[end+1:]
}

// parseGuestOutput parses a guest's output. It returns the readable part of the history even if there is an
// error.
func parseGuestOutput(historyText, resultLine []byte) (*history.Log, runner.RunResult, error) {
	var reported runner.RunResult
	log, err := history.ReadAll(bytes.NewReader(historyText))
	if err != nil {
		return log, reported, fmt.Errorf("failed to read history: %w", err)
	}
	body, found := bytes.CutPrefix(resultLine, []byte(runner.ResultLinePrefix+" "))
	if !found {
		return log, reported, errors.New("the guest exited without a result")
	}
	if err := json.Unmarshal(body, &reported); err != nil {
		return log, reported, fmt.Errorf("failed to read guest result: %w", err)
	}
	return log, reported, nil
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
