package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"lockstep/chaos/nemesis"
	"lockstep/internal/testprobe"
)

var errTimeLimitExceeded = errors.New("runner: the run did not finish")

type planRunner interface {
	Run(ctx context.Context) (nemesis.Outcome, error)
}

// runWithTimeLimit runs w until it finishes or virtual time reaches limit. The limit is needed because
// a retrying client can keep a run alive forever. On timeout, it logs all goroutine stacks and marks
// the run as broken. The stuck goroutines may still hold locks.
func runWithTimeLimit(w planRunner, limit time.Duration, log io.Writer) RunResult {
	type completion struct {
		nemesis.Outcome
		err error
	}
	doneCh := make(chan completion, 1)
	go func() {
		r, err := w.Run(context.Background())
		doneCh <- completion{r, err}
	}()
	timer := time.NewTimer(limit) //nolint:forbidigo // runs in virtual time
	defer timer.Stop()
	var e completion
	select {
	case e = <-doneCh:
	case <-timer.C:
		e.err = fmt.Errorf("%w: still running after %v of virtual time; use --log to see the goroutine stacks",
			errTimeLimitExceeded, limit)
		dumpStacks(log)
	}
	r := RunResult{NemesisOutcome: e.Outcome, MarkCounts: testprobe.MarkCounts()}
	if e.err != nil {
		r.SimulatorError = e.err.Error()
	}
	return r
}

const maxStackDumpBytes = 4 << 20

func dumpStacks(log io.Writer) {
	stacks := make([]byte, maxStackDumpBytes)
	_, _ = log.Write(stacks[:runtime.Stack(stacks, true /* all */)]) // a failing log must not break the run
}
