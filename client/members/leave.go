package members

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/client"
)

// Withdraw removes the member from all views but keeps its name, so that the process can finish its
// requests before it calls Leave. It does not wait for a frozen group. The member never rejoins.
//
// If ctx is done first, Withdraw returns [client.ErrOutcomeUnknown] and continues in the background.
// Pass a deadline, because it retries throughout an outage.
func (m *Membership) Withdraw(ctx context.Context) error {
	m.isLeaving.Store(true)
	m.stopRejoining()
	m.cancelGateWait()
	return m.withdrawTask.startAndWait(ctx, "withdraw", m.path, m.withdraw)
}

// withdrawAfterLoss unlists a strict member that has been told to stop. It may still be working, so only
// Leave releases its name.
func (m *Membership) withdrawAfterLoss() {
	if !errors.Is(context.Cause(m.validityCtx), client.ReasonReleased) {
		_ = m.Withdraw(context.Background()) // if it fails, the data ends with the grant
	}
}

func (m *Membership) withdraw() error {
	grant := m.awaitFinalGrant()
	// Wait for SetData, whose retry could otherwise list the member again. Later calls see isLeaving.
	m.setDataSem <- struct{}{}
	<-m.setDataSem
	for tries := 0; ; tries++ {
		// Use Session.SetValue, because Grant.SetValue fails if the client considers the grant lost, even
		// if it still exists on the server.
		_, err := grant.Session().SetValue(m.lifetimeCtx, m.path, nil, client.ForToken(grant.Token()))
		if isGrantEndedError(err) || m.lifetimeCtx.Err() != nil {
			return nil //nolint:nilerr // an ended membership releases its grant
		}
		if !client.Retryable(err) {
			return err
		}
		m.client.Backoff(m.lifetimeCtx, tries)
	}
}

// Leave ends the membership and releases the name. It first waits until the group is not frozen, unless the
// member has withdrawn or is disconnected. If a server limit or a request for the whole group prevents it from
// acquiring the gate, a Freeze that starts at the same time sees the departure as a crash.
//
// If the call times out or is canceled, Leave returns [client.ErrOutcomeUnknown] and continues in the
// background.
func (m *Membership) Leave(ctx context.Context) error {
	m.isLeaving.Store(true)
	m.stopRejoining()
	return m.leaveTask.startAndWait(ctx, "leave", m.path, m.leave)
}

func (m *Membership) leave() error {
	grant := m.awaitFinalGrant()
	var releaseOnce sync.Once
	var releaseErr error
	release := func() error {
		releaseOnce.Do(func() {
			m.endMembership(&client.Error{Op: "leave", Path: m.path, Err: client.ErrLost, Reason: client.ReasonReleased})
			releaseErr = grant.Release(context.Background())
		})
		return releaseErr
	}
	defer context.AfterFunc(grant.Context(), m.cancelGateWait)()
	for tries := 0; m.gateWaitCtx.Err() == nil && grant.Held(); tries++ {
		err := m.retryUnderGate(m.gateWaitCtx, release, time.Time{} /* no deadline */)
		blocked := client.Retryable(err)
		if errors.Is(err, client.ReasonMoving) {
			err = m.runUnderGateInNestedSession(grant, release)
			blocked = client.Retryable(err) || errors.Is(err, client.ErrHeld)
		}
		if errors.Is(err, client.ReasonLimit) {
			// The limit may not clear until this member leaves, so check the gate without acquiring it.
			blocked = m.isGateInUse(m.gateWaitCtx)
		}
		if !blocked || !m.client.Backoff(m.gateWaitCtx, tries) {
			break
		}
	}
	if err := release(); !isGrantEndedError(err) {
		return err
	}
	return nil
}

// runUnderGateInNestedSession calls change while holding the gate. It is used during a range move, when the server
// only grants nested requests. It opens a nested session, because reusing the owner of the member's
// lock could violate the lock order.
func (m *Membership) runUnderGateInNestedSession(nameGrant *client.Grant, change func() error) error {
	outer := nameGrant.Session()
	s, err := outer.Cluster().NewSession(m.gateWaitCtx,
		client.WithEnclosingOwners(client.EnclosingOwner{Session: outer.ID(), Owner: nameGrant.Owner()}))
	if err != nil {
		return err
	}
	defer func() { _ = s.End(context.Background()) }() // otherwise it expires
	return m.newGateLock(s).Do(m.gateWaitCtx, func(context.Context, *client.Grant) error { return change() }, client.WithWait(0))
}

// awaitFinalGrant waits for any canceled rejoin to finish and returns the last grant. The caller must call
// stopRejoining first.
func (m *Membership) awaitFinalGrant() *client.Grant {
	m.rejoinSem <- struct{}{}
	defer func() { <-m.rejoinSem }()
	return m.latestGrant.Load()
}

func isGrantEndedError(err error) bool {
	return errors.Is(err, client.ErrLost) || errors.Is(err, client.ErrSessionExpired) || errors.Is(err, client.ReasonMoved)
}

// onceTask is an operation that runs once and continues even if its callers stop waiting.
type onceTask struct {
	startOnce sync.Once
	done      chan struct{}
	err       error
}

func (t *onceTask) startAndWait(ctx context.Context, op, path string, work func() error) error {
	t.startOnce.Do(func() {
		t.done = make(chan struct{})
		go func() {
			defer close(t.done)
			t.err = work()
		}()
	})
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return &client.Error{Op: op, Path: path, Err: client.ErrOutcomeUnknown, Detail: "continuing in the background", Cause: ctx.Err()}
	}
}
