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

// errEndless means that the run exceeded the latest time at which its plan could have ended.
var errEndless = errors.New("runner: the run did not finish")

// runner plays a plan.
type runner interface {
	Run(ctx context.Context) (nemesis.Outcome, error)
}

// simulate plays a world to its end, or until latest. Without a limit a run might never end, because
// virtual time advances as long as some client keeps retrying. At the limit, play writes all
// goroutine stacks to the log and reports the run as broken. The stuck goroutines may hold any
// lock.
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
	alarm := time.NewTimer(latest) //nolint:forbidigo // the program's time is the world's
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
		r.Broken = e.err.Error()
	}
	return r
}

// maxStacks bounds the output of dumpStacks, in bytes.
const maxStacks = 4 << 20

func dumpStacks(log io.Writer) {
	stacks := make([]byte, maxStacks)
	_, _ = log.Write(stacks[:runtime.Stack(stacks, true /* all */)]) // a failing log must not break the run
}
