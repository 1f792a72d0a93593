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
	"lockstep/internal/clientext"
)

const (
	freezeGateLockName = ".gate"
	// defaultNameWaitTimeout is how long to wait for a member name to become free. It allows for a
	// session with the default TTL to expire, plus a leader change.
	defaultNameWaitTimeout = 40 * time.Second
	// initialGateWaitTimeout is how long a member initially waits for the group's gate lock before checking why
	// it is blocked.
	initialGateWaitTimeout = 2 * time.Second
	// joinResponseAllowance is how long Join waits for responses after its wait limit. It allows for a leader change.
	joinResponseAllowance = 3 * time.Second
)

// ErrNameInUse means that another process is using the member's name. It is returned by Join and can
// also be the cancellation cause of [Membership.Context].
var ErrNameInUse = errors.New("the name is in use by another process")

// errGroupLockPending means that the gate request is queued behind a request for the whole group or one of
// its ancestors. That request is blocked by the member's lock, so the member must release it.
var errGroupLockPending = errors.New("another request is waiting to lock the whole group")

// errJoinUnresponsive means that an outage has outlasted Join's wait limit.
var errJoinUnresponsive = errors.New("no response within the wait limit")

// Option configures Join.
type Option func(*Membership)

// Strict guarantees that only one process uses a name at a time. The membership ends as soon as its
// grant becomes invalid, before another process can acquire the name. A strict member does not survive
// outages or rejoin. It then withdraws, and keeps its name until Leave is called.
func Strict() Option { return func(m *Membership) { m.isStrict = true } }

// WithWait limits the total time that Join waits for the name to become available and the group to be unfrozen.
func WithWait(d time.Duration) Option {
	return func(m *Membership) {
		m.joinDeadline = clientapi.Of(m.client).Clock().Now().Add(d)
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

// apiHandle is an alias so that embedding it adds no exported field.
type apiHandle = clientapi.InternalAPIHandle[membershipAPI]

// membershipAPI is exposed to `lockstep join` through clientapi.Of.
type membershipAPI struct{ membership *Membership }

// WatchData makes a rejoin also keep data that other processes have written with the member's token, for
// example with `lockstep set`, provided that the member has received the change. It uses one watch, and
// must be called from an Option.
func (a membershipAPI) WatchData() { a.membership.watchesData = true }

// Membership represents this process's membership in a group. It is safe for concurrent use.
type Membership struct {
	apiHandle

	client       *client.Client
	path         string
	isStrict     bool
	watchesData  bool
	joinDeadline time.Time
	lockOptions  []client.LockOption
	onStatus     func(error)

	latestData memberData
	// watchProgressCh receives a value after each event of the data watch, and is closed when it ends.
	watchProgressCh chan struct{}
	// latestGrant becomes publishedGrant, the result of Grant, once its data is written, so that a
	// rejoin cannot overwrite a newer write by the application.
	latestGrant, publishedGrant atomic.Pointer[client.Grant]
	// rejoinSem is held while a rejoin may replace the grant or publish the data.
	rejoinSem               chan struct{}
	withdrawTask, leaveTask onceTask
	// isLeaving is set by Withdraw and Leave.
	isLeaving atomic.Bool
	// setDataSem is held by SetData, so that Withdraw can wait for a write that is in flight.
	setDataSem chan struct{}

	// validityCtx is the result of Context.
	validityCtx context.Context
	// lifetimeCtx is canceled when the member releases or permanently loses its name.
	lifetimeCtx   context.Context
	endMembership context.CancelCauseFunc
	// rejoinCtx is canceled when the member must stop rejoining.
	rejoinCtx     context.Context
	stopRejoining context.CancelFunc
	// gateWaitCtx is canceled when Leave no longer has to wait for a frozen group.
	gateWaitCtx    context.Context
	cancelGateWait context.CancelFunc
}

func newMembership(c *client.Client, path string, data []byte, opts []Option) (*Membership, error) {
	if len(data) == 0 {
		return nil, &client.Error{Op: "join", Path: path, Err: client.ErrInvalid, Detail: "the member's data must not be empty"}
	}
	m := &Membership{
		client: c, path: path, lockOptions: []client.LockOption{client.WithWait(defaultNameWaitTimeout), clientext.WithoutMetrics()},
		onStatus: func(error) {}, rejoinSem: make(chan struct{}, 1), watchProgressCh: make(chan struct{}, 1),
		setDataSem: make(chan struct{}, 1),
	}
	m.apiHandle = clientapi.NewInternalAPIHandle(membershipAPI{m})
	m.latestData.recordWrite(data, 0 /* version */)
	m.lifetimeCtx, m.endMembership = context.WithCancelCause(context.Background())
	m.rejoinCtx, m.stopRejoining = context.WithCancel(m.lifetimeCtx)
	m.gateWaitCtx, m.cancelGateWait = context.WithCancel(m.lifetimeCtx)
	for _, set := range opts {
		set(m)
	}
	return m, nil
}

// Path returns a member's lock path. It returns [client.ErrInvalid] if the name is empty, contains a
// slash, or starts with a dot.
func Path(group, name string) (string, error) {
	if !isValidMemberName(name) {
		return "", &client.Error{
			Err: client.ErrInvalid, Detail: fmt.Sprintf("invalid member name %q: must be a single path segment without a leading dot", name),
		}
	}
	return group + "/" + name, nil
}

func isValidMemberName(name string) bool {
	return name != "" && name[0] != '.' && !strings.Contains(name, "/")
}

// Join adds this process to a group and publishes data, such as its address, which must be 1 to
// [client.MaxValueBytes] bytes long. The membership survives outages, and the member rejoins if its session
// expires. As a result, two processes can use the same name while the older one is disconnected. Use
// [Strict] to prevent this.
//
// After a restart, the previous session may still hold the name. By default, Join waits up to 40 seconds for the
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
		err = m.publishAndStart(ctx)
		if err == nil {
			if m.isStrict {
				context.AfterFunc(m.validityCtx, m.withdrawAfterLoss)
			}
			return m, nil
		}
		if errors.Is(err, errJoinUnresponsive) {
			releaseInBackground(m.latestGrant.Load())
			return nil, err
		}
		_ = m.latestGrant.Load().Release(ctx) // continues in the background if ctx is done
		if !isRevokedByMove(m.latestGrant.Load()) {
			return nil, err
		}
	}
}

// acquireForJoin acquires the member's name. Retries after a move count against the same wait limit.
func (m *Membership) acquireForJoin(ctx context.Context) error {
	var opts []client.LockOption
	if m.latestGrant.Load() != nil && !m.joinDeadline.IsZero() {
		opts = append(opts, client.WithWait(max(clientapi.Of(m.client).Clock().Until(m.joinDeadline), 0)))
	}
	err := m.acquireName(ctx, opts...)
	if errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ReasonMoving) && ctx.Err() == nil {
		err = m.acquireName(ctx, client.WithWait(0)) // a timeout does not identify the holder
	}
	return err
}

// JoinWithGrant is like [Join] with [Strict], for callers that already hold an exclusive lock on the member's
// [Path]. If it fails, the caller must release the grant.
func JoinWithGrant(ctx context.Context, c *client.Client, grant *client.Grant, data []byte, opts ...Option) (*Membership, error) {
	m, err := newMembership(c, grant.Path(), data, append(slices.Clip(opts), Strict()))
	if err != nil {
		return nil, err
	}
	m.latestGrant.Store(grant)
	if err := m.publishAndStart(ctx); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Membership) publishAndStart(ctx context.Context) error {
	if err := m.publishForJoin(ctx); err != nil {
		return err
	}
	if m.isStrict {
		m.validityCtx = m.latestGrant.Load().Context()
	} else {
		m.validityCtx = m.lifetimeCtx
		go m.rejoinLoop()
		if m.watchesData {
			go m.watchData()
		}
	}
	return nil
}

// publishForJoin enforces the wait limit during an outage, when the write and the release of the gate would
// each wait for the client's request timeout.
func (m *Membership) publishForJoin(ctx context.Context) error {
	if m.joinDeadline.IsZero() {
		return m.publishData(ctx, m.joinDeadline)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	clock, errCh := clientapi.Of(m.client).Clock(), make(chan error, 1)
	go func() { errCh <- m.publishData(ctx, m.joinDeadline) }()
	select {
	case err := <-errCh:
		return err
	case <-clock.After(max(clock.Until(m.joinDeadline), 0) + joinResponseAllowance):
		return &client.Error{Op: "join", Path: m.path, Err: client.ErrUnavailable, Cause: errJoinUnresponsive}
	}
}

// Context returns a context that is canceled when the membership ends. This happens after Leave or
// [client.Client.Close], when the name is revoked ([client.ErrLost]), or when another process takes
// over the name ([ErrNameInUse]). For a [Strict] member, it is the grant's context. When it is
// canceled, stop working and call Leave.
func (m *Membership) Context() context.Context { return m.validityCtx }

// Grant returns the member's current grant, which changes each time it rejoins. Use Leave to release it.
func (m *Membership) Grant() *client.Grant { return m.publishedGrant.Load() }

func (m *Membership) acquireName(ctx context.Context, opts ...client.LockOption) error {
	grant, err := m.client.Acquire(ctx, m.path, slices.Concat(m.lockOptions, opts)...)
	if err != nil {
		return err
	}
	if !m.isStrict {
		clientapi.Of(m.client).SurviveJeopardy(grant)
		m.latestData.addOwnToken(grant.Token())
	}
	m.latestGrant.Store(grant)
	return nil
}

// publishData waits until the group is unfrozen, then publishes the member's data. A zero deadline means no limit.
func (m *Membership) publishData(ctx context.Context, deadline time.Time) error {
	clock, grant := clientapi.Of(m.client).Clock(), m.latestGrant.Load()
	// Stop waiting if a range move revokes the member's lock, because the move blocks the gate until
	// that lock is released.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(grant.Context(), func() {
		if isRevokedByMove(grant) {
			cancel()
		}
	})()
	write := func() error { return m.writeData(ctx, grant) }
	for tries := 0; ; tries++ {
		err := m.retryUnderGate(ctx, write, deadline)
		if err != nil && isRevokedByMove(grant) {
			return m.newGroupMovedError()
		}
		if errors.Is(err, client.ReasonMoved) {
			return m.newGateMovedError()
		}
		expired := !deadline.IsZero() && clock.Until(deadline) <= 0
		if !errors.Is(err, client.ReasonMoving) || expired || !m.client.Backoff(ctx, tries) {
			return err
		}
	}
}

func (m *Membership) gatePath() string { return lockpath.Parent(m.path) + "/" + freezeGateLockName }

func (m *Membership) newGateLock(s *client.Session) *client.Lock {
	return s.Lock(m.gatePath(), client.WithMode(client.ModeShared), clientext.FailIfMoving(), clientext.WithoutMetrics())
}

// retryUnderGate retries runUnderGate until the group is no longer frozen. It returns errGroupLockPending if it
// detects a deadlock. The server cannot detect this deadlock, because the gate and the member's lock
// have different owners. They cannot share an owner, because a member could then preempt a Freeze
// under wound-wait or violate the lock order.
func (m *Membership) retryUnderGate(ctx context.Context, change func() error, deadline time.Time) error {
	clock := clientapi.Of(m.client).Clock()
	for tries, start := 0, clock.Now(); ; tries++ {
		wait := min(initialGateWaitTimeout+clock.Since(start), time.Hour) // wait longer each time to avoid starvation
		if !deadline.IsZero() {
			wait = min(wait, max(clock.Until(deadline), time.Millisecond))
		}
		waitErr := m.runUnderGate(ctx, change, client.WithWait(wait))
		if ctx.Err() != nil || !errors.Is(waitErr, client.ErrTimeout) && !errors.Is(waitErr, client.ReasonDeadlock) {
			return waitErr
		}
		if !m.isGateInUse(ctx) {
			err := m.runUnderGate(ctx, change, client.WithWait(0))
			held, ok := errors.AsType[*client.Error](err)
			if !ok || !errors.Is(err, client.ErrHeld) {
				return err
			}
			if (held.Holder == nil || held.Holder.Path != m.gatePath()) && !m.isGateInUse(ctx) {
				return &client.Error{Op: "join", Path: m.path, Err: client.ErrHeld, Cause: errGroupLockPending}
			}
		}
		if !deadline.IsZero() && clock.Until(deadline) <= 0 || !m.client.Backoff(ctx, tries) {
			return waitErr
		}
	}
}

// isGateInUse reports whether the gate lock is held or has a lock delay, in which case a Freeze may be
// running or waiting. It also returns true while the cluster is unavailable.
func (m *Membership) isGateInUse(ctx context.Context) bool {
	gate, _, err := m.client.GetLock(ctx, m.gatePath())
	return client.Retryable(err) || len(gate.Holders) > 0 || len(gate.LockDelays) > 0
}

// runUnderGate calls change while holding the gate, and fails immediately during a move. The gate and the
// member's lock share a session, so a process that has lost the gate can no longer make the change.
func (m *Membership) runUnderGate(ctx context.Context, change func() error, opts ...client.LockOption) error {
	gate := m.newGateLock(m.latestGrant.Load().Session())
	return gate.Do(ctx, func(context.Context, *client.Grant) error { return change() }, opts...)
}

// newGateMovedError returns the error to report when the gate belongs to another cluster. A held lock never
// moves, so either the member has lost its lock or the group spans clusters.
func (m *Membership) newGateMovedError() error {
	if !m.latestGrant.Load().Held() {
		return m.newGroupMovedError()
	}
	return &client.Error{
		Op: "join", Path: m.path, Err: client.ErrInvalid, Reason: client.ReasonCrossShard,
		Detail: "the group is a spread namespace, but its members must be in one cluster: use a path below it as the group",
	}
}

func (m *Membership) newGroupMovedError() error {
	return &client.Error{Op: "hold", Path: m.path, Err: client.ErrLost, Reason: client.ReasonMoved}
}
