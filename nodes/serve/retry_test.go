package serve

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestRetryTracksLostResponse(t *testing.T) {
	noLeader := &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER}}
	unknown := &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_UNKNOWN_OUTCOME}}
	busy := &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED}}
	rejected := &RejectionError{&lockstepv1.Rejection{Reason: lockstepv1.Reason_REASON_FORBIDDEN}}
	for name, test := range map[string]struct {
		retry RetryPolicy
		// attempts holds the outcome of each attempt. The last one repeats.
		attempts []error
		want     error
		// inDoubt is the value passed to the last attempt.
		inDoubt bool
	}{
		"success after an election":   {attempts: []error{noLeader, nil}},
		"rejection after an election": {attempts: []error{noLeader, rejected, nil}, want: rejected},
		"no leader":                   {attempts: []error{noLeader}, want: noLeader},
		"problem that is not retried": {attempts: []error{busy, nil}, want: busy},
		"problem that is also retried": {
			retry: RetryPolicy{ExtraRetryCodes: []lockstepv1.Code{busy.Problem.GetCode()}}, attempts: []error{busy, nil},
		},
		"lost, then success":       {attempts: []error{ErrCallerClosed, nil}, inDoubt: true},
		"lost, then rejected":      {attempts: []error{unknown, noLeader, rejected}, want: &InDoubtError{rejected}, inDoubt: true},
		"lost, then no leader":     {attempts: []error{context.Canceled, noLeader}, want: &InDoubtError{noLeader}, inDoubt: true},
		"lost, then another error": {attempts: []error{ErrCallerClosed, io.EOF}, want: &InDoubtError{io.EOF}, inDoubt: true},
		"lost read, then rejected": {retry: RetryPolicy{ReadOnly: true}, attempts: []error{ErrCallerClosed, rejected}, want: rejected},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := test.retry
			r.Clock = clockwork.NewRealClock()
			r.Deadline = r.Clock.Now().Add(time.Minute)
			var inDoubtArgs []bool
			_, err := r.Do(t.Context(), func(inDoubt bool) (*lockstepv1.NodeFrame, error) {
				err := test.attempts[min(len(inDoubtArgs), len(test.attempts)-1)]
				inDoubtArgs = append(inDoubtArgs, inDoubt)
				if errors.Is(err, rejected) {
					return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Rejection{Rejection: rejected.Rejection}}, nil
				}
				return nil, err
			})
			assert.Equal(t, test.want, err, name)
			assert.Equal(t, test.inDoubt, inDoubtArgs[len(inDoubtArgs)-1], name)
		})
	}
}

func TestRetryStopsAtTheEarliestLimit(t *testing.T) {
	for name, test := range map[string]struct{ deadline, ctx, retryAfter, want time.Duration }{
		"RetryTimeout":     {deadline: time.Minute, ctx: time.Minute, want: RetryTimeout},
		"deadline":         {deadline: time.Second, ctx: time.Minute, want: time.Second},
		"context":          {deadline: time.Minute, ctx: time.Second, want: time.Second},
		"long retry delay": {deadline: time.Minute, ctx: time.Minute, retryAfter: RetryTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock := clockwork.NewRealClock()
			start := clock.Now()
			ctx, cancel := context.WithTimeout(t.Context(), test.ctx)
			defer cancel()
			_, err := RetryPolicy{Clock: clock, Deadline: start.Add(test.deadline)}.Do(ctx, func(bool) (*lockstepv1.NodeFrame, error) {
				return nil, &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, RetryAfterNs: int64(test.retryAfter)}}
			})
			assert.Error(t, err, name)
			assert.InDelta(t, test.want, clock.Since(start), float64(MinRetryInterval), name)
		})
	}
}
