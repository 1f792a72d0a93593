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

// errEndless means that the run exceeded its virtual time limit.
var errEndless = errors.New("runner: the run did not finish")

// runner executes a plan.
type runner interface {
	Run(ctx context.Context) (nemesis.Outcome, error)
}

// simulate runs w until it finishes or virtual time reaches latest. The limit is needed because a
// retrying client can keep a run alive forever. On timeout, it logs all goroutine stacks and marks the
// run as broken. The stuck goroutines may still hold locks.
func simulate(w runner, latest time.Duration, log io.Writer) RunResult {
	type ending struct {
		nemesis.Outcome
		err error
	}
	ended := make(chan ending, 1)
	go func() {
		r, err := w.Run(context.Background())
		ended <- ending{r, err}
	}()
	alarm := time.NewTimer(latest) //nolint:forbidigo // runs in virtual time
	defer alarm.Stop()
	var e ending
	select {
	case e = <-ended:
	case <-alarm.C:
		e.err = fmt.Errorf("%w: still running after %v of virtual time; use --log to see the goroutine stacks",
			errEndless, latest)
		dumpStacks(log)
	}
	r := RunResult{World: e.Outcome, Marks: testprobe.Coverage()}
	if e.err != nil {
		r.SimulatorError = e.err.Error()
	}
	return r
}

// maxStacks bounds the output of dumpStacks, in bytes.
const maxStacks = 4 << 20

func dumpStacks(log io.Writer) {
	stacks := make([]byte, maxStacks)
	_, _ = log.Write(stacks[:runtime.Stack(stacks, true /* all */)]) // a failing log must not break the run
}
