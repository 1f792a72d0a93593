package runner

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/nemesis"
)

type runnerFunc func(ctx context.Context) (nemesis.Outcome, error)

func (f runnerFunc) Run(ctx context.Context) (nemesis.Outcome, error) { return f(ctx) }

// runWithTimeLimit must time out if the run is blocked while other goroutines keep running.
func TestEndlessRunIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		doneCh := make(chan struct{})
		defer close(doneCh)
		start := time.Now() //nolint:forbidigo // virtual time
		var log bytes.Buffer
		r := runWithTimeLimit(runnerFunc(func(context.Context) (nemesis.Outcome, error) {
			<-doneCh
			return nemesis.Outcome{}, nil
		}), 7*time.Minute, &log)
		assert.Contains(t, r.SimulatorError, "the run did not finish: still running after 7m0s of virtual time")
		assert.Equal(t, 7*time.Minute, time.Since(start)) //nolint:forbidigo // virtual time
		assert.Contains(t, log.String(), "TestEndlessRunIsStopped", "the stacks show who waits")
	})
}

func TestRunReportsOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := runWithTimeLimit(runnerFunc(func(context.Context) (nemesis.Outcome, error) { return nemesis.Outcome{LastLogIndex: 7}, nil }),
			time.Minute, &log)
		assert.Equal(t, uint64(7), r.NemesisOutcome.LastLogIndex)
		assert.Empty(t, r.SimulatorError)
		r = runWithTimeLimit(runnerFunc(func(context.Context) (nemesis.Outcome, error) { return nemesis.Outcome{}, errors.New("no leader") }),
			time.Minute, &log)
		assert.Equal(t, "no leader", r.SimulatorError)
		assert.Empty(t, log.String())
	})
}
