package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/client"
	"lockstep/client/admin"
)

const (
	// A drain expires after drainTTL, and is renewed every drainRenewInterval.
	drainTTL           = 5 * time.Second
	drainRenewInterval = time.Second
	// A busy range is polled with backoff from minPollInterval to maxPollInterval.
	minPollInterval = 10 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// moveFinishTimeout is the timeout for the commit and cleanup, which continue even if the caller cancels.
	moveFinishTimeout = 15 * time.Second
)

type moveRunner struct {
	Step
	operator       *Operator
	opts           MoveOptions
	source, target *clusterConn
	// drain.DrainNumber is 0 until the drain starts.
	drain          admin.Drain
	drainRenewedAt time.Time
}

// newMoveRunner returns the runner for a step. Both clusters' tables must already be loaded.
func (o *Operator) newMoveRunner(s Step, opts MoveOptions) *moveRunner {
	return &moveRunner{
		Step: s, operator: o, opts: opts, source: o.connsByName[s.SourceCluster], target: o.connsByName[s.TargetCluster],
		drain: admin.Drain{Range: s.Range, TargetCluster: s.TargetCluster},
	}
}

func (m *moveRunner) run(ctx context.Context) error {
	if err := m.checkPreconditions(ctx); err != nil {
		return err
	}
	if m.hasOwnerlessLock() {
		return &RangeBusyError{m.Step} // waiting would not help
	}
	if _, err := m.target.breakUnownedRangeLocks(ctx, m.Range); err != nil {
		return err
	}
	clock := m.operator.clock
	start := clock.Now()
	digest, err := m.drainAndCopy(ctx)
	// Continue even if the caller cancels, so that the range is not left paused or without an owner.
	ctx, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), clock, moveFinishTimeout)
	defer cancel()
	if err == nil {
		err = m.commitTransfer(ctx, digest)
	}
	if err != nil {
		m.endDrain(ctx)
		return err
	}
	m.PauseTime = clock.Since(start)
	m.opts.reportProgress(m.Step, PhaseMoved)
	return nil
}

func (m *moveRunner) hasOwnerlessLock() bool {
	for _, l := range m.State.Locks {
		for _, g := range l.Holders {
			if g.Session == 0 && neverExpires(g) {
				return true
			}
		}
	}
	return false
}

// drainAndCopy drains the range, copies its values, and returns the digest of the target's copy.
func (m *moveRunner) drainAndCopy(ctx context.Context) (digest uint64, err error) {
	if err := m.awaitRangeIdle(ctx); err != nil {
		return 0, err
	}
	if err := m.copyValues(ctx); err != nil {
		return 0, err
	}
	copied, err := m.target.admin.RangeState(ctx, m.Range)
	if err != nil {
		return 0, m.target.wrapError(err)
	}
	if copied.Served {
		return 0, newRouteConflictError("cluster %s was restored during the move, or a concurrent move finished first: see `lockstep routes`",
			m.TargetCluster)
	}
	if m.State.RestoredAtMs > copied.RestoredAtMs { // the source may have lost run records in the range
		if err := m.target.admin.RaiseRestoreTime(ctx, m.State.RestoredAtMs); err != nil {
			return 0, m.target.wrapError(err)
		}
	}
	m.opts.reportProgress(m.Step, PhaseCopied)
	return copied.Digest, context.Cause(ctx)
}

// commitTransfer transfers the range, and has the target accept it.
func (m *moveRunner) commitTransfer(ctx context.Context, digest uint64) error {
	err := m.source.wrapError(m.source.admin.TransferRange(ctx, m.drain, digest))
	if errors.Is(err, client.ReasonRouteConflict) {
		return err
	}
	if err == nil {
		m.drain.DrainNumber = 0
		m.opts.reportProgress(m.Step, PhaseTransferred)
		err = m.operator.finishHandoffs(ctx, m.Range.Prefix, m.TargetCluster, m.SourceCluster)
	}
	if err != nil {
		return fmt.Errorf("%w; %v may have no owner now: retry the move, or run `lockstep routes sync`", err, m.Range)
	}
	return nil
}

// startOrRenewDrain only renews the drain if a renewal is due.
func (m *moveRunner) startOrRenewDrain(ctx context.Context) error {
	now := m.operator.clock.Now()
	if m.drain.DrainNumber != 0 && now.Sub(m.drainRenewedAt) < drainRenewInterval {
		return nil
	}
	number, err := m.source.admin.Drain(ctx, m.drain, drainTTL)
	if err != nil {
		return m.source.wrapError(err)
	}
	m.drain.DrainNumber = number
	m.drainRenewedAt = now
	return nil
}

// endDrain cancels the drain, unless it was started by a concurrent move that may still need it.
func (m *moveRunner) endDrain(ctx context.Context) {
	if m.drain.DrainNumber == 0 || m.drain.DrainNumber == m.source.activeDrain.DrainNumber {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, m.operator.clock, drainTTL)
	defer cancel()
	_, _ = m.source.admin.Drain(ctx, m.drain, 0) // on failure, the drain expires
}

// checkDrainActive returns an error if state was read after our drain ended.
func (m *moveRunner) checkDrainActive(state admin.RangeState) error {
	if state.DrainNumber != m.drain.DrainNumber {
		return newRouteConflictError("the drain of %v expired or was ended by a concurrent move: retry the move", m.Range)
	}
	return nil
}

func (m *moveRunner) awaitRangeIdle(ctx context.Context) error {
	clock := m.operator.clock
	start := clock.Now()
	m.drain.Writable = true
	for poll := minPollInterval; ; poll = min(2*poll, maxPollInterval) {
		if err := m.startOrRenewDrain(ctx); err != nil {
			return err
		}
		state, err := m.source.admin.RangeState(ctx, m.Range)
		if err := cmp.Or(m.source.wrapError(err), m.checkDrainActive(state)); err != nil {
			return err
		}
		if state.BusyLocks == 0 && m.drain.Writable {
			// All locks have been released. Make the range read-only, then read its final state.
			m.drain.Writable, m.drainRenewedAt = false, time.Time{}
			continue
		}
		m.State = state
		m.opts.reportProgress(m.Step, PhaseDraining)
		if state.BusyLocks == 0 {
			return nil
		}
		if clock.Since(start) >= cmp.Or(m.opts.MaxPause, DefaultMaxPause) {
			return &RangeBusyError{m.Step}
		}
		if err := m.revokeHolders(ctx); err != nil {
			return err
		}
		select {
		case <-clock.After(poll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// revokeHolders asks all holders in the range to release their locks if opts.Revoke is set.
func (m *moveRunner) revokeHolders(ctx context.Context) error {
	if !m.opts.Revoke {
		return nil
	}
	for l, err := range m.source.client.ListLocks(ctx, m.Range.Prefix).All() {
		if err != nil {
			return m.source.wrapError(err)
		}
		for _, g := range l.Holders {
			if g.RevocationNumber != 0 || g.Persistent || neverExpires(g) || !m.source.table.Routes.RangeContains(m.Range, l.Path) {
				continue
			}
			if err := m.startOrRenewDrain(ctx); err != nil {
				return err
			}
			_, err := m.source.admin.Revoke(ctx, l.Path, g.Token, admin.RevokeForMove(),
				admin.RevokeReason("the lock is moving to cluster "+m.TargetCluster))
			if err != nil && !errors.Is(err, client.ErrLost) {
				return m.source.wrapError(err)
			}
		}
	}
	return nil
}

// copyValues copies the idle range's values to the target. The data is frozen for the duration of the
// drain, so pages can arrive in any order, even from a concurrent move that shares the drain.
func (m *moveRunner) copyValues(ctx context.Context) error {
	beforePage := func(state admin.RangeState) error {
		if err := m.checkDrainActive(state); err != nil {
			return err
		}
		m.opts.reportProgress(m.Step, PhaseCopying)
		m.CopiedRecords += uint64(len(state.Page))
		return nil
	}
	return m.target.copyRange(ctx, m.source, m.Range, m.drain.DrainNumber, beforePage, func() error { return m.startOrRenewDrain(ctx) })
}
