package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

// Local validation errors must also have the type *Error.
func TestValidationErrorsHaveDetails(t *testing.T) {
	fails := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"configuration": validateConfig(clientapi.Config{}),
		"dependencies":  validateDeps(clientapi.Deps{}),
		"mode":          fails(ParseMode("?")),
		"position":      fails(ParsePosition("1.x")),
		"token":         new(Token).UnmarshalText([]byte("?")),
		"version":       new(Version).UnmarshalText([]byte("?")),
	} {
		var e *Error
		if assert.ErrorAs(t, err, &e, name) {
			require.ErrorIs(t, e, ErrInvalid, name)
			assert.NotEmpty(t, e.Detail, name)
		}
	}
	var e *Error
	compacted := error(&CompactedError{})
	require.ErrorAs(t, compacted, &e)
	require.ErrorIs(t, compacted, ErrUnavailable)
	require.ErrorIs(t, compacted, ReasonCompacted)
}

func TestErrorsHaveNoDuplicateText(t *testing.T) {
	for want, err := range map[string]*Error{
		"release /b: lock was released":           {Op: "release", Path: "/b", Err: ErrLost, Reason: ReasonNotHeld, Cause: errReleased},
		"release /b: lock is not held":            {Op: "release", Path: "/b", Err: ErrLost, Reason: ReasonNotHeld},
		"open: no cluster is known":               {Op: "open", Err: ErrInvalid, Detail: "no cluster is known"},
		"open: invalid request":                   {Op: "open", Err: ErrInvalid},
		"lock lost":                               {Err: ErrLost},
		"acquire /b: lock lost: context canceled": {Op: "acquire", Path: "/b", Err: ErrLost, Cause: context.Canceled},
	} {
		assert.Equal(t, "lockstep: "+want, err.Error())
	}
}

// The package prefix appears once, at the start, no matter how errors are wrapped.
func TestErrorPrefixAppearsOnce(t *testing.T) {
	all := []error{
		ErrHeld, ErrTimeout, ErrLost, ErrSessionExpired, ErrOutcomeUnknown, ErrUnavailable, ErrNotPermitted, ErrInvalid,
		Reason(""), ReasonReleased, errReleased, &CompactedError{}, newInvalidError("", "no such mode"),
	}
	for reason := range lockstepv1.Reason_name {
		all = append(all, newRejectionError("acquire", "/a", &lockstepv1.Rejection{Reason: lockstepv1.Reason(reason)}))
	}
	for code := range lockstepv1.Code_name {
		_, err := classifyProblem(&lockstepv1.Problem{Code: lockstepv1.Code(code)})
		all = append(all, withOp("acquire", "/a", err))
	}
	once := func(err error) {
		assert.Zero(t, strings.LastIndex(err.Error(), "lockstep: "), err.Error())
	}
	for _, err := range all {
		once(err)
		ended, cancel := context.WithCancelCause(t.Context())
		cancel(err)
		atNode := fmt.Errorf("n1: %w", err)
		for _, cause := range []error{
			err, atNode, errors.Join(err, err), joinErrors(ErrOutcomeUnknown, atNode), &dialRoundError{errs: []error{atNode, atNode}},
			contextCause(ended), fmt.Errorf("%w (%w)", newUnavailableError(atNode), err),
		} {
			once(&Error{Err: ErrInvalid, Cause: cause})
			once(&Error{Op: "release", Path: "/b", Err: ErrLost, Reason: ReasonNotHeld, Detail: "more", Cause: cause})
		}
	}
	named := &Error{Op: "open", Path: "/lockstep", Err: ErrInvalid, Cause: errors.New("read /etc/lockstep: is a directory")}
	assert.EqualError(t, newUnavailableError(fmt.Errorf("n1: %w", named)),
		"lockstep: cluster unavailable: n1: open /lockstep: read /etc/lockstep: is a directory")
}

func TestErrorsGroupUnresponsiveNodesOnOneLine(t *testing.T) {
	silent := func(address string) error {
		return classifyDialError(address, fmt.Errorf("transport: dial %s: %w", address, context.DeadlineExceeded))
	}
	round := &dialRoundError{errs: []error{silent("10.0.0.1:7411"), errors.New("db2: the name is not resolved yet"), silent("10.0.0.3:7411")}}
	late := newAbandonedError("acquire", "/b", true /* uncertain */, round, context.DeadlineExceeded)
	assert.Equal(t, "lockstep: acquire /b: cluster unavailable: the request is being withdrawn in the background: "+
		"request outcome unknown: db2: the name is not resolved yet; no response from 10.0.0.1:7411, 10.0.0.3:7411",
		late.Error())
	for _, ok := range []error{ErrUnavailable, ErrOutcomeUnknown, context.DeadlineExceeded} {
		require.ErrorIs(t, late, ok)
	}
}

// A string that cannot be sent is rejected locally and does not affect other requests on the connection.
func TestInvalidStringsAreRejectedLocally(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		held := mustAcquireLock(t, session.Lock("/a"))
		began := c.home.clock().Now()
		for name, text := range map[string]string{"not UTF-8": "/caf\xe9", "too long": "/" + strings.Repeat("a", maxStringBytes)} {
			_, err := c.NewSession(t.Context(), WithLabel(text))
			calls := map[string]error{"label": err}
			_, calls["lock"] = session.Lock(text).Acquire(t.Context())
			_, calls["locks"] = session.Locks([]LockRequest{{Path: "/b"}, {Path: text}}).Acquire(t.Context())
			_, calls["set value"] = session.SetValue(t.Context(), text, nil)
			_, calls["value"] = c.Value(t.Context(), text)
			_, calls["list"] = c.ListLocks(t.Context(), text).Collect()
			for _, err := range c.Watch(t.Context(), text) {
				calls["watch"] = err
			}
			for call, err := range calls {
				require.ErrorIs(t, err, ErrInvalid, "%s %s", call, name)
			}
		}
		assert.Less(t, c.home.clock().Since(began), time.Second)
		assert.True(t, held.Held())
		require.NoError(t, held.Release(context.Background()))
	})
}
