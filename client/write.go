package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// ValueOption configures the writing of a value.
type ValueOption func(*valueOptions)

type valueOptions struct {
	msg *lockstepv1.SetValue
	// wrong says what is wrong with the options. It is empty if nothing is.
	wrong string
}

// IfVersion makes the write conditional: it fails with ReasonValueChanged unless the value still has
// version v. With 0 it succeeds only if the lock has no value.
func IfVersion(v Version) ValueOption {
	return func(o *valueOptions) { n := uint64(v); o.msg.IfVersion = &n }
}

// ForToken writes on behalf of the exclusive grant with this token, whoever holds it. A holder can
// thus let others write by telling them its token.
func ForToken(t Token) ValueOption {
	return func(o *valueOptions) {
		switch before := Token(o.msg.GetToken()); {
		case t == 0:
			o.wrong = "0 is not a valid token"
		case before != 0 && before != t:
			o.wrong = fmt.Sprintf("the write is for two grants, with the tokens %d and %d", before, t)
		}
		o.msg.Token = uint64(t)
	}
}

// UntilReleased clears the value when the grant that it is written for ends: by a release, the end
// of its hold or the end of its session.
func UntilReleased() ValueOption { return func(o *valueOptions) { o.msg.GoesWithGrant = true } }

// SetValue writes the value of the held lock and returns the value's version. Empty data clears the value. The grant
// must be exclusive. The service accepts the write only while the grant exists, so no fencing is needed.
//
// Errors:
//   - [ErrLost] with [ReasonNotHeld]: the grant has ended.
//   - [ErrInvalid] with [ReasonNotExclusive]: the grant is not exclusive.
//   - Any other error of [Session.SetValue].
func (g *Grant) SetValue(ctx context.Context, data []byte, opts ...ValueOption) (Version, error) {
	s := g.session
	s.mu.Lock()
	token, over := g.held.info.Token, g.release != nil || g.held.endCause != nil
	why := g.held.endCause
	s.mu.Unlock()
	if over {
		return 0, &Error{Op: opWrite, Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: why}
	}
	version, err := s.SetValue(ctx, g.Path(), data, append(slices.Clip(opts), ForToken(token))...)
	if errors.Is(err, ReasonMoved) { // a held lock never moves
		return 0, &Error{Op: opWrite, Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld}
	}
	return version, err
}

// SetValue writes the value of a lock that nobody holds, at most MaxValue bytes, and returns its version. Empty data
// clears the value.
//
// Errors:
//   - [ErrHeld]: somebody holds the lock and [ForToken] does not name that grant, or a lock delay keeps the lock
//     closed.
//   - [ErrInvalid]: an argument is invalid, or the condition of [IfVersion] is not met ([ReasonValueChanged]).
//   - [ErrUnavailable]: no leader answered in time, or a limit is reached ([ReasonLimit]).
//   - [ErrNotPermitted]: the client lacks the right to write the value.
//   - [ErrOutcomeUnknown], [ErrSessionExpired]: the change may have taken effect.
func (s *Session) SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error) {
	var version Version
	err := s.route(ctx, routed{op: opWrite, path: path}, func(time.Duration) (err error) {
		version, err = s.setValue(ctx, path, data, opts)
		return err
	})
	return version, err
}

// SetValue is like [Session.SetValue], in the client's default session.
func (c *Client) SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error) {
	return setValueAtOwner(ctx, c, path, data, opts)
}

func setValueAtOwner(ctx context.Context, t Target, path string, data []byte, opts []ValueOption) (Version, error) {
	var version Version
	err := writeAtOwner(ctx, t, opWrite, path, func(s *Session) (err error) {
		version, err = s.setValue(ctx, path, data, opts)
		return err
	})
	return version, err
}

// setValue makes one request.
func (s *Session) setValue(ctx context.Context, path string, data []byte, opts []ValueOption) (Version, error) {
	msg := &lockstepv1.SetValue{Path: path, Data: slices.Clone(data)}
	o := valueOptions{msg: msg}
	for _, set := range opts {
		set(&o)
	}
	if o.wrong != "" {
		return 0, &Error{Op: opWrite, Path: path, Err: ErrInvalid, Detail: o.wrong}
	}
	if len(msg.GetData()) > MaxValue {
		return 0, &Error{
			Op: opWrite, Path: path, Err: ErrInvalid,
			Detail: fmt.Sprintf("the value has %d bytes, at most %d are allowed", len(msg.GetData()), MaxValue),
		}
	}
	r := s.newRequest(opWrite, path, nil)
	r.withdraws = true // otherwise it might take effect after the caller has written something else
	msg.Header, r.frame.Body = &r.header, &lockstepv1.ClientFrame_SetValue{SetValue: msg}
	set, err := change(ctx, r, (*lockstepv1.NodeFrame).GetValueSet)
	return Version(set.GetVersion()), err
}

const opWrite = "write value"

// change sends a request that has no decider yet, waits for its outcome, and returns the part of its answer that get selects.
func change[A any](ctx context.Context, r *request, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	if ctx.Err() != nil {
		return nil, notSent(ctx, r.op, r.path, ErrUnavailable)
	}
	if wrong := checkString("the path", r.path); wrong != "" {
		return nil, &Error{Op: r.op, Path: r.path, Err: ErrInvalid, Detail: wrong}
	}
	var answer *A
	r.decider = deciderFunc(func(d decision) {
		answer = get(d.answer)
		if d.err == nil && answer == nil {
			d.err = unexpected(r.op, r.path, d.answer)
		}
		r.notifyLocked(d.err)
	})
	if err := r.do(ctx); err != nil {
		return nil, err
	}
	return answer, nil
}
