package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// MaxValueBytes is the maximum size of a lock's value in bytes.
const MaxValueBytes = 4096

// Version identifies a revision of a value. Versions increase with every write and are never reused, even after
// the value is cleared. Version 0 means that there is no value. Versions are encoded as decimal strings in JSON.
type Version uint64

// String returns the version in decimal.
func (v Version) String() string { return strconv.FormatUint(uint64(v), 10) }

// MarshalText implements encoding.TextMarshaler.
func (v Version) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(v), 10), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Version) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return newInvalidError("", "version %q is not a number", text)
	}
	*v = Version(n)
	return nil
}

// Value is the data stored with a lock. The zero Value means that the lock has none.
type Value struct {
	Data    []byte
	Version Version
	// GrantToken is the token of the grant that the value is tied to (see UntilReleased), or 0 for
	// a permanent value.
	GrantToken Token
}

func (v *Value) clone() *Value {
	if v == nil {
		return nil
	}
	return &Value{Data: slices.Clone(v.Data), Version: v.Version, GrantToken: v.GrantToken}
}

// valueJSON is the JSON encoding of a Value. Valid UTF-8 data is stored in Text, and any other data in Base64.
type valueJSON struct {
	Text       string  `json:"text,omitempty"`
	Base64     []byte  `json:"base64,omitempty"`
	Version    Version `json:"version"`
	GrantToken Token   `json:"grant_token,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (v Value) MarshalJSON() ([]byte, error) {
	j := valueJSON{Version: v.Version, GrantToken: v.GrantToken}
	if utf8.Valid(v.Data) {
		j.Text = string(v.Data)
	} else {
		j.Base64 = v.Data
	}
	return json.Marshal(j)
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *Value) UnmarshalJSON(data []byte) error {
	var j valueJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	*v = Value{Data: j.Base64, Version: j.Version, GrantToken: j.GrantToken}
	if j.Text != "" {
		v.Data = []byte(j.Text)
	}
	return nil
}

// Value reads the value of the lock at path, whether or not the lock is held. If the lock has no
// value, it returns the zero Value. It returns the same errors as GetLock.
func (c *Client) Value(ctx context.Context, path string, opts ...ReadOption) (Value, error) {
	lock, _, err := c.GetLock(ctx, path, opts...)
	if err != nil || lock.Value == nil {
		return Value{}, err
	}
	return *lock.Value, nil
}

// ValueOption configures a SetValue call.
type ValueOption func(*valueOptions)

type valueOptions struct {
	msg *lockstepv1.SetValue
	err error
}

// IfVersion makes the write fail with ReasonValueChanged unless the value still has version v. If v is
// 0, the write succeeds only if the lock has no value.
func IfVersion(v Version) ValueOption {
	return func(o *valueOptions) { n := uint64(v); o.msg.IfVersion = &n }
}

// ForToken writes on behalf of the exclusive grant with token t, which may belong to another client. A
// holder can delegate writes by sharing its token.
func ForToken(t Token) ValueOption {
	return func(o *valueOptions) {
		switch before := Token(o.msg.GetToken()); {
		case t == 0:
			o.err = errors.New("0 is not a valid token")
		case before != 0 && before != t:
			o.err = fmt.Errorf("conflicting tokens %d and %d: a write cannot be for two grants", before, t)
		}
		o.msg.Token = uint64(t)
	}
}

// UntilReleased ties the value to the grant. The value is cleared when the lock is released, its hold
// expires, or its session ends.
func UntilReleased() ValueOption { return func(o *valueOptions) { o.msg.Ephemeral = true } }

// SetValue sets the lock's value and returns the new version. Empty data clears the value. The grant must be
// exclusive. The server rejects the write if the grant has ended, so no additional fencing is needed.
//
// Errors:
//   - [ErrLost] with [ReasonNotHeld]: the grant has ended.
//   - [ErrInvalid] with [ReasonNotExclusive]: the grant is not exclusive.
//   - Any other error from [Session.SetValue].
func (g *Grant) SetValue(ctx context.Context, data []byte, opts ...ValueOption) (Version, error) {
	s := g.session
	s.mu.Lock()
	token, ended := g.grantRecord.info.Token, g.releaseRequest != nil || g.grantRecord.endCause != nil
	cause := g.grantRecord.endCause
	s.mu.Unlock()
	if ended {
		return 0, &Error{Op: opWrite, Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: cause}
	}
	version, err := s.SetValue(ctx, g.Path(), data, append(slices.Clip(opts), ForToken(token))...)
	if g.onValueWrite != nil && (err == nil || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrSessionExpired)) {
		g.onValueWrite(data, version)
	}
	if errors.Is(err, ReasonMoved) { // a held lock never moves
		return 0, &Error{Op: opWrite, Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld}
	}
	return version, err
}

// SetValue sets the value of an unheld lock and returns the new version. The data is limited to
// [MaxValueBytes] bytes. Empty data clears the value.
//
// Errors:
//   - [ErrHeld]: the lock is held by a grant other than the one in [ForToken], or is blocked by a lock delay.
//   - [ErrInvalid]: an argument is invalid, or the [IfVersion] check failed ([ReasonValueChanged]).
//   - [ErrUnavailable]: no leader responded in time, or a limit was reached ([ReasonLimit]).
//   - [ErrNotPermitted]: the client does not have the value permission.
//   - [ErrOutcomeUnknown], [ErrSessionExpired]: the write may have taken effect.
func (s *Session) SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error) {
	var version Version
	err := s.routeRequest(ctx, routedRequest{op: opWrite, path: path}, func(time.Duration) (err error) {
		version, err = s.setValue(ctx, path, data, opts)
		return err
	})
	return version, err
}

// SetValue is like [Session.SetValue], but uses the client's default session.
func (c *Client) SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error) {
	return routeSetValue(ctx, c, path, data, opts)
}

func routeSetValue(ctx context.Context, t Target, path string, data []byte, opts []ValueOption) (Version, error) {
	var version Version
	err := routeWrite(ctx, t, opWrite, path, func(s *Session) (err error) {
		version, err = s.setValue(ctx, path, data, opts)
		return err
	})
	return version, err
}

// setValue makes a single attempt, without retrying if the path is moving.
func (s *Session) setValue(ctx context.Context, path string, data []byte, opts []ValueOption) (Version, error) {
	msg := &lockstepv1.SetValue{Path: path, Data: slices.Clone(data)}
	o := valueOptions{msg: msg}
	for _, set := range opts {
		set(&o)
	}
	if o.err != nil {
		return 0, &Error{Op: opWrite, Path: path, Err: ErrInvalid, Detail: o.err.Error()}
	}
	if len(msg.GetData()) > MaxValueBytes {
		return 0, &Error{
			Op: opWrite, Path: path, Err: ErrInvalid,
			Detail: fmt.Sprintf("the value is too long: %d bytes (maximum %d)", len(msg.GetData()), MaxValueBytes),
		}
	}
	r := s.newRequest(opWrite, path, nil)
	r.withdrawOnCancel = true // otherwise it might take effect after the caller has written something else
	msg.Header, r.frame.Body = &r.header, &lockstepv1.ClientFrame_SetValue{SetValue: msg}
	set, err := invokeWrite(ctx, r, (*lockstepv1.NodeFrame).GetValueSet)
	return Version(set.GetVersion()), err
}

const opWrite = "write value"

// invokeWrite sends r, waits for the outcome, and extracts the response body with get. It sets r's outcomeHandler.
func invokeWrite[A any](ctx context.Context, r *sessionRequest, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	if ctx.Err() != nil {
		return nil, newNotSentError(ctx, r.op, r.path, ErrUnavailable)
	}
	if err := checkString("the path", r.path); err != nil {
		return nil, &Error{Op: r.op, Path: r.path, Err: ErrInvalid, Detail: err.Error()}
	}
	var response *A
	r.outcomeHandler = outcomeHandlerFunc(func(d requestOutcome) {
		response = get(d.response)
		if d.err == nil && response == nil {
			d.err = newUnexpectedError(r.op, r.path, d.response)
		}
		r.notifyCallerLocked(d.err)
	})
	if err := r.sendAndWait(ctx); err != nil {
		return nil, err
	}
	return response, nil
}

// UpdateValue atomically replaces the value at path with the result of update and returns the new
// value. A missing value is passed as empty data, and returning empty data clears the value. If there
// is a concurrent write, update is called again, so it should not have side effects.
//
// If the lock is held, for example by a cache, UpdateValue acquires it before writing. This requires
// the acquire permission. If a lock below the path is held, it returns [ErrHeld] instead, because
// waiting would block all other locks there, such as those of a group's new members.
//
// After [ErrOutcomeUnknown] or [ErrSessionExpired], the update may have been applied, but at most
// once. Read the value to check. Any other error from update, [Client.Value], [Client.Acquire] or
// [Grant.SetValue] means that nothing was written.
func (c *Client) UpdateValue(ctx context.Context, path string, update func(old []byte) ([]byte, error)) (Value, error) {
	var grant *Grant
	defer func() {
		if grant != nil {
			_ = grant.Release(context.WithoutCancel(ctx)) // don't mask the result of the write
		}
	}()
	for tries := 0; ; tries++ {
		old, err := c.Value(ctx, path)
		if err != nil {
			return Value{}, err
		}
		data, err := update(old.Data)
		if err != nil {
			return Value{}, err
		}
		version, err := c.compareAndSet(ctx, path, grant, old.Version, data)
		switch {
		case err == nil:
			return Value{Data: data, Version: version}, nil
		case errors.Is(err, ReasonValueChanged):
			c.home.backOff(ctx, tries) // the next read checks ctx
		case errors.Is(err, ErrHeld) && grant == nil && !isBlockedFromBelow(err, path):
			grant, err = c.Acquire(ctx, path)
			if err != nil {
				return Value{}, err
			}
		default:
			return Value{}, err
		}
	}
}

func isBlockedFromBelow(err error, path string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Holder != nil && lockpath.IsAncestor(path, e.Holder.Path)
}

// compareAndSet writes data if the value still has version old. If grant is nil, the lock must be free.
func (c *Client) compareAndSet(ctx context.Context, path string, grant *Grant, old Version, data []byte) (Version, error) {
	if grant != nil {
		return grant.SetValue(ctx, data, IfVersion(old))
	}
	return c.SetValue(ctx, path, data, IfVersion(old))
}
