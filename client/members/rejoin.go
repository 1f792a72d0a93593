package members

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	jeopardyPollInterval = 250 * time.Millisecond
	// reclaimWaitTimeout is how long a member waits for its name before rechecking the holder.
	reclaimWaitTimeout = 5 * time.Second
)

func (m *Membership) rejoinLoop() {
	for {
		grant := m.latestGrant.Load()
		loss := m.awaitGrantLoss(grant)
		if m.lifetimeCtx.Err() != nil {
			return
		}
		isFinal := errors.Is(loss, client.ReasonClosed) || m.wasRevoked(grant, loss)
		if isFinal {
			m.endMembership(loss)
		}
		releaseInBackground(grant)
		if isFinal || m.rejoinCtx.Err() != nil {
			return
		}
		m.onStatus(loss)
		if !m.rejoin() {
			return
		}
	}
}

// awaitGrantLoss blocks until the grant is permanently lost and returns the cause. It waits out jeopardy,
// because sessions survive a cluster outage of any length and the member remains in the group.
func (m *Membership) awaitGrantLoss(grant *client.Grant) error {
	api := clientapi.Of(m.client)
	for {
		grantCtx := grant.Context()
		<-grantCtx.Done() // also canceled by Leave and Client.Close
		if loss := api.LossError(grant); loss != nil || m.lifetimeCtx.Err() != nil {
			return loss
		}
		m.onStatus(context.Cause(grantCtx))
		for !grant.Held() {
			// If our cluster is unreachable, the session may have expired and the group moved without us
			// being notified.
			if owner, err := m.client.ClusterFor(m.lifetimeCtx, m.path); err == nil && owner != grant.Session().Cluster() {
				return m.newGroupMovedError()
			}
			select {
			case <-api.Clock().After(jeopardyPollInterval):
			case <-m.lifetimeCtx.Done():
				return nil
			}
			if loss := api.LossError(grant); loss != nil {
				return loss
			}
		}
		if m.rejoinCtx.Err() == nil {
			m.onStatus(nil)
		}
	}
}

// wasRevoked distinguishes a deliberate removal from a session expiration or a range move.
func (m *Membership) wasRevoked(grant *client.Grant, loss error) bool {
	if grant.Revoker() != nil {
		return !isRevokedByMove(grant)
	}
	if errors.Is(loss, client.ReasonMoved) || errors.Is(loss, client.ReasonReleased) {
		return false
	}
	// We may have missed the reason while disconnected. Send a request in the grant's session to find
	// out whether the path moved or the session expired.
	err := m.runUnderGate(m.lifetimeCtx, func() error { return nil }, client.WithWait(0))
	if errors.Is(err, client.ReasonMoving) || errors.Is(err, client.ReasonMoved) {
		return false
	}
	sessionAlive := err == nil || errors.Is(err, client.ErrHeld)
	return sessionAlive || errors.Is(loss, client.ReasonRevoked)
}

func isRevokedByMove(grant *client.Grant) bool {
	revoker := grant.Revoker()
	return revoker != nil && revoker.ForMove
}

// rejoin acquires the name again and publishes the data. It reports whether there is a new grant.
// It also retries errors that need an operator, so that an ACL mistake cannot stop a whole fleet.
func (m *Membership) rejoin() bool {
	m.rejoinSem <- struct{}{}
	defer func() { <-m.rejoinSem }()
	ctx := m.rejoinCtx
	for tries := 0; ctx.Err() == nil; tries++ {
		switch err := m.reclaimName(ctx); {
		case err == nil:
			m.republishData(ctx)
			return true
		case errors.Is(err, ErrNameInUse), errors.Is(err, client.ReasonClosed):
			m.endMembership(err)
		case ctx.Err() == nil:
			m.onStatus(err)
			m.client.Backoff(ctx, tries)
		}
	}
	return false
}

// reclaimName makes one attempt to acquire the name. It only assumes that another process has taken over
// if data was published under a newer token. Otherwise the holder could be this member's previous
// grant, or an even older one restored from a backup.
func (m *Membership) reclaimName(ctx context.Context) error {
	value, err := m.client.Value(ctx, m.path)
	if err != nil {
		return err
	}
	if value.GrantToken > m.latestGrant.Load().Token() {
		return fmt.Errorf("rejoining as %s: %w", m.path, ErrNameInUse)
	}
	return m.acquireName(ctx, client.WithWait(reclaimWaitTimeout))
}

// republishData retries until the data is published, the grant is lost, or ctx is done.
func (m *Membership) republishData(ctx context.Context) {
	m.awaitWatchedData(ctx)
	for tries := 0; clientapi.Of(m.client).LossError(m.latestGrant.Load()) == nil; tries++ {
		err := m.publishData(ctx, time.Time{} /* no deadline */)
		if ctx.Err() != nil {
			return
		}
		m.onStatus(err)
		if errors.Is(err, errGroupLockPending) {
			releaseInBackground(m.latestGrant.Load())
		}
		if err == nil || !m.client.Backoff(ctx, tries) {
			return
		}
	}
}

func releaseInBackground(grant *client.Grant) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = grant.Release(ctx) // the client retries until the session ends
}
