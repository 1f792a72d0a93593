package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	gateName = ".gate"
	// nameWait is how long to wait for a member name to become free. It allows for a session with the
	// default TTL to expire, plus a leader change.
	nameWait = 20 * time.Second
	// firstGateWait is how long a member initially waits for the group's gate lock before checking why
	// it is blocked.
	firstGateWait = 2 * time.Second
)

// ErrNameInUse means that another process is using the member's name. It is returned by Join and can
// also be the cancellation cause of [Membership.Context].
var ErrNameInUse = errors.New("the name is in use by another process")

// errGroupWanted means that the gate request is queued behind a request for the whole group or one of
// its ancestors. That request is blocked by the member's lock, so the member must release it.
var errGroupWanted = errors.New("another request is waiting to lock the whole group")

// Option configures Join.
type Option func(*Membership)

// Strict guarantees that only one process uses a name at a time. The membership ends as soon as its
// grant becomes invalid, before another process can acquire the name. A strict member does not survive
// outages or rejoin.
func Strict() Option { return func(m *Membership) { m.strict = true } }

// WithWait limits the total time that Join waits for the name to become available and the group to be unfrozen.
func WithWait(d time.Duration) Option {
	return func(m *Membership) {
		m.joinBy = clientapi.Of(m.client).Clock().Now().Add(d)
		m.lockOptions = append(m.lockOptions, client.WithWait(d))
	}
}

// WithLockOptions applies options to the member's lock.
func WithLockOptions(opts ...client.LockOption) Option {
	return func(m *Membership) { m.lockOptions = append(m.lockOptions, opts...) }
}

// OnStatus calls fn with an error when the member is disconnected, loses its grant or fails to rejoin.
// It calls fn with nil when the member is back in the group. Calls are sequential, and fn must not
// block. It is never called for a strict member.
func OnStatus(fn func(error)) Option { return func(m *Membership) { m.onStatus = fn } }

// WatchData makes a rejoin also keep data that other processes have written with the member's token, for
// example with `lockstep set`, provided that the member has received the change. It uses one watch.
func WatchData() Option { return func(m *Membership) { m.watchesData = true } }

// Membership represents this process's membership in a group. It is safe for concurrent use.
type Membership struct {
	client      *client.Client
	path        string
	strict      bool
	watchesData bool
	joinBy      time.Time
	lockOptions []client.LockOption
	onStatus    func(error)

	// data is the member's latest data, which a rejoin publishes.
	data atomic.Pointer[[]byte]
	// grant is the latest grant. It becomes published, the result of Grant, once its data is written, so
	// that a rejoin cannot overwrite a newer write by the application.
	grant, published atomic.Pointer[client.Grant]
	// writing is held while a rejoin may replace the grant or publish the data.
	writing               chan struct{}
	withdrawal, departure task

	// valid is the result of Context.
	valid context.Context
	// life is canceled when the member releases or permanently loses its name.
	life context.Context
	end  context.CancelCauseFunc
	// advertising is canceled when the member must stop rejoining.
	advertising     context.Context
	stopAdvertising context.CancelFunc
	// gated is canceled when Leave no longer has to wait for a frozen group.
	gated    context.Context
	skipGate context.CancelFunc
}

func newMembership(c *client.Client, path string, data []byte, opts []Option) (*Membership, error) {
	if len(data) == 0 {
		return nil, &client.Error{Op: "join", Path: path, Err: client.ErrInvalid, Detail: "the member's data must not be empty"}
	}
	m := &Membership{
		client: c, path: path, lockOptions: []client.LockOption{client.WithWait(nameWait)},
		onStatus: func(error) {}, writing: make(chan struct{}, 1),
	}
	m.noteData(data)
	m.life, m.end = context.WithCancelCause(context.Background())
	m.advertising, m.stopAdvertising = context.WithCancel(m.life)
	m.gated, m.skipGate = context.WithCancel(m.life)
	for _, set := range opts {
		set(m)
	}
	return m, nil
}

// Path returns a member's lock path. It returns [client.ErrInvalid] if the name is empty, contains a
// slash, or starts with a dot.
func Path(group, name string) (string, error) {
	if !isName(name) {
		return "", &client.Error{
			Err: client.ErrInvalid, Detail: fmt.Sprintf("invalid member name %q: must be a single path segment without a leading dot", name),
		}
	}
	return group + "/" + name, nil
}

func isName(name string) bool { return name != "" && name[0] != '.' && !strings.Contains(name, "/") }

// Join adds this process to a group and publishes data, such as its address, which must be 1 to
// [client.MaxValue] bytes long. The membership survives outages, and the member rejoins if its session
// expires. As a result, two processes can use the same name while the older one is disconnected. Use
// [Strict] to prevent this.
//
// After a restart, the previous session may still hold the name. By default, Join waits up to 20 seconds for the
// name, and waits for a frozen group until ctx is done. Canceling ctx after Join returns has no effect.
//
// Join returns [ErrNameInUse] or an error from [Path], [client.Client.Acquire] or [client.Grant.SetValue].
func Join(ctx context.Context, c *client.Client, group, name string, data []byte, opts ...Option) (*Membership, error) {
	path, err := Path(group, name)
	if err != nil {
		return nil, err
	}
	m, err := newMembership(c, path, data, opts)
	if err != nil {
		return nil, err
	}
	for {
		err := m.acquireForJoin(ctx)
		if e, ok := errors.AsType[*client.Error](err); ok && e.Holder != nil && e.Holder.Path == path {
			return nil, fmt.Errorf("joining %s as %s: %w: use a unique name for each process: %w", group, name, ErrNameInUse, err)
		}
		if err != nil {
			return nil, err
		}
		err = m.start(ctx)
		if err == nil {
			return m, nil
		}
		_ = m.grant.Load().Release(ctx) // continues in the background if ctx is done
		if !revokedByMove(m.grant.Load()) {
			return nil, err
		}
	}
}

// acquireForJoin acquires the member's name. Retries after a move count against the same wait limit.
func (m *Membership) acquireForJoin(ctx context.Context) error {
	var opts []client.LockOption
	if m.grant.Load() != nil && !m.joinBy.IsZero() {
		opts = append(opts, client.WithWait(max(clientapi.Of(m.client).Clock().Until(m.joinBy), 0)))
	}
	err := m.acquire(ctx, opts...)
	if errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ReasonMoving) && ctx.Err() == nil {
		err = m.acquire(ctx, client.WithWait(0)) // a timeout does not identify the holder
	}
	return err
}

// Enter is like [Join] with [Strict], for callers that already hold an exclusive lock on the member's
// [Path]. If Enter fails, the caller must release the grant.
func Enter(ctx context.Context, c *client.Client, grant *client.Grant, data []byte, opts ...Option) (*Membership, error) {
	m, err := newMembership(c, grant.Path(), data, append(slices.Clip(opts), Strict()))
	if err != nil {
		return nil, err
	}
	m.grant.Store(grant)
	if err := m.start(ctx); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Membership) start(ctx context.Context) error {
	if err := m.publish(ctx, m.joinBy); err != nil {
		return err
	}
	if m.strict {
		m.valid = m.grant.Load().Context()
	} else {
		m.valid = m.life
		go m.maintain()
		if m.watchesData {
			go m.watchData()
		}
	}
	return nil
}

// Context returns a context that is canceled when the membership ends. This happens after Leave or
// [client.Client.Close], when the name is revoked ([client.ErrLost]), or when another process takes
// over the name ([ErrNameInUse]). For a [Strict] member, it is the grant's context. When it is
// canceled, stop working and call Leave.
func (m *Membership) Context() context.Context { return m.valid }

// Grant returns the member's current grant, which changes each time it rejoins. Use Leave to release it.
// To change the member's data, call [client.Grant.SetValue] with [client.UntilReleased], and retry with
// the current grant if it fails. A rejoin publishes the latest data.
func (m *Membership) Grant() *client.Grant { return m.published.Load() }

// acquire acquires the lock that reserves the member's name.
func (m *Membership) acquire(ctx context.Context, opts ...client.LockOption) error {
	grant, err := m.client.Acquire(ctx, m.path, slices.Concat(m.lockOptions, opts)...)
	if err != nil {
		return err
	}
	if !m.strict {
		clientapi.Of(m.client).SurviveJeopardy(grant)
		clientapi.Of(m.client).OnWrite(grant, m.noteData)
	}
	m.grant.Store(grant)
	return nil
}

// publish waits until the group is unfrozen, then publishes the member's data. A zero deadline means no limit.
func (m *Membership) publish(ctx context.Context, deadline time.Time) error {
	clock, grant := clientapi.Of(m.client).Clock(), m.grant.Load()
	// Stop waiting if a range move revokes the member's lock, because the move blocks the gate until
	// that lock is released.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(grant.Context(), func() {
		if revokedByMove(grant) {
			cancel()
		}
	})()
	write := func() error {
		if data := *m.data.Load(); len(data) > 0 { // the application may have cleared it
			if _, err := grant.SetValue(ctx, data, client.UntilReleased()); err != nil {
				return err
			}
		}
		m.published.Store(grant)
		return nil
	}
	for tries := 0; ; tries++ {
		err := m.passGate(ctx, write, deadline)
		if err != nil && revokedByMove(grant) {
			return m.groupMoved()
		}
		if errors.Is(err, client.ReasonMoved) {
			return m.gateMoved()
		}
		expired := !deadline.IsZero() && clock.Until(deadline) <= 0
		if !errors.Is(err, client.ReasonMoving) || expired || !m.client.Backoff(ctx, tries) {
			return err
		}
	}
}

func (m *Membership) gate() string { return lockpath.Parent(m.path) + "/" + gateName }

// passGate retries underGate until the group is no longer frozen. It returns errGroupWanted if it
// detects a deadlock. The server cannot detect this deadlock, because the gate and the member's lock
// have different owners. They cannot share an owner, because a member could then preempt a Freeze
// under wound-wait or violate the lock order.
func (m *Membership) passGate(ctx context.Context, change func() error, deadline time.Time) error {
	clock := clientapi.Of(m.client).Clock()
	for tries, began := 0, clock.Now(); ; tries++ {
		wait := min(firstGateWait+clock.Since(began), time.Hour) // wait longer each time to avoid starvation
		if !deadline.IsZero() {
			wait = min(wait, max(clock.Until(deadline), time.Millisecond))
		}
		waitErr := m.underGate(ctx, change, client.WithWait(wait))
		if ctx.Err() != nil || !errors.Is(waitErr, client.ErrTimeout) && !errors.Is(waitErr, client.ReasonDeadlock) {
			return waitErr
		}
		if !m.gateInUse(ctx) {
			err := m.underGate(ctx, change, client.WithWait(0))
			held, ok := errors.AsType[*client.Error](err)
			if !ok || !errors.Is(err, client.ErrHeld) {
				return err
			}
			if (held.Holder == nil || held.Holder.Path != m.gate()) && !m.gateInUse(ctx) {
				return &client.Error{Op: "join", Path: m.path, Err: client.ErrHeld, Cause: errGroupWanted}
			}
		}
		if !deadline.IsZero() && clock.Until(deadline) <= 0 || !m.client.Backoff(ctx, tries) {
			return waitErr
		}
	}
}

// gateInUse reports whether the gate lock is held or has a lock delay, in which case a Freeze may be
// running or waiting. It also returns true while the cluster is unavailable.
func (m *Membership) gateInUse(ctx context.Context) bool {
	gate, _, err := m.client.GetLock(ctx, m.gate())
	return client.Retryable(err) || len(gate.Holders) > 0 || len(gate.LockDelays) > 0
}

// underGate calls change while holding the gate, and fails immediately during a move. The gate and the
// member's lock share a session, so a process that has lost the gate can no longer make the change.
func (m *Membership) underGate(ctx context.Context, change func() error, opts ...client.LockOption) error {
	gate := m.grant.Load().Session().Lock(m.gate(), client.WithMode(client.ModeShared), clientapi.Of(m.client).FailIfMoving())
	return gate.Do(ctx, func(context.Context, *client.Grant) error { return change() }, opts...)
}

// gateMoved returns the error to report when the gate belongs to another cluster. A held lock never
// moves, so either the member has lost its lock or the group spans clusters.
func (m *Membership) gateMoved() error {
	if !m.grant.Load().Held() {
		return m.groupMoved()
	}
	return &client.Error{
		Op: "join", Path: m.path, Err: client.ErrInvalid, Reason: client.ReasonCrossShard,
		Detail: "the group is a spread namespace, but its members must be in one cluster: use a path below it as the group",
	}
}

func (m *Membership) groupMoved() error {
	return &client.Error{Op: "hold", Path: m.path, Err: client.ErrLost, Reason: client.ReasonMoved}
}
