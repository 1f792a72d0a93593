package client

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
)

// newHello returns the first message of every stream.
func (c *Cluster) newHello() *lockstepv1.Hello {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &lockstepv1.Hello{
		Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion,
		Cluster: c.name, ClusterId: c.clusterID, Epoch: c.epoch, Agent: c.cfg.Agent,
	}
}

// errUnconfirmedEpoch means that a node reports a different epoch, but no cluster is known to be serving in it.
var errUnconfirmedEpoch = errors.New("no cluster is serving in the node's epoch yet")

// errNodeHasNoData means that a node has no cluster ID, although the client has already seen one.
var errNodeHasNoData = errors.New("has no cluster data because its disk is new or was wiped: see `lockstep status`")

// applyWelcome validates a node's Welcome and records the cluster information in it. A newer epoch
// expires all older sessions. A node with an older epoch has missed a restore and is rejected.
//
// Restoring a backup on a single node is enough for that node to report a newer epoch. The client
// therefore only switches once the cluster is serving in that epoch, which requires a majority. The
// first epoch that the client sees is accepted provisionally.
func (c *Cluster) applyWelcome(w *lockstepv1.Welcome) error {
	if p := w.GetProblem(); p != nil && p.GetCode() != lockstepv1.Code_CODE_WRONG_EPOCH {
		_, err := classifyProblem(p)
		return err
	}
	if c.expectedFederation != "" && w.GetProblem() == nil && w.GetFederation() != c.expectedFederation {
		return fmt.Errorf("node %s does not belong to federation %s: check its federation setting", w.GetNode(), c.expectedFederation)
	}
	c.mu.Lock()
	if c.name != "" && w.GetCluster() != c.name {
		defer c.mu.Unlock()
		return &Error{
			Err: ErrInvalid, Reason: ReasonWrongCluster,
			Detail: fmt.Sprintf("node %s belongs to %q, not to %q", w.GetNode(), w.GetCluster(), c.name),
		}
	}
	isServing := isEpochServing(w)
	restored := c.epoch != 0 && w.GetEpoch() != c.epoch
	switch {
	case !restored:
	case w.GetEpoch() < c.epoch && c.isEpochConfirmed:
		defer c.mu.Unlock()
		return fmt.Errorf("node %s is in epoch %d, but the cluster has moved to epoch %d: %w",
			w.GetNode(), w.GetEpoch(), c.epoch, logpos.ErrOldEpoch)
	case !isServing:
		defer c.mu.Unlock()
		if w.GetLeader() != nil {
			c.leader = w.GetLeader() // the leader can confirm the epoch
		}
		return fmt.Errorf("node %s is in epoch %d, but this client uses epoch %d: %w", w.GetNode(), w.GetEpoch(), c.epoch, errUnconfirmedEpoch)
	}
	if !restored && c.clusterID != "" && w.GetClusterId() == "" { // the node could go on to form a different cluster
		defer c.mu.Unlock()
		return fmt.Errorf("node %s %w", w.GetNode(), errNodeHasNoData)
	}
	if restored {
		c.clusterID = "" // a restored cluster has a new ID
	}
	if id := w.GetClusterId(); id != "" && c.clusterID != "" && id != c.clusterID {
		defer c.mu.Unlock()
		return &Error{Err: ErrInvalid, Reason: ReasonWrongCluster, Detail: fmt.Sprintf(
			"node %s belongs to a different cluster that is also named %q: its ID is %s, but this client expects %s",
			w.GetNode(), c.name, id, c.clusterID)}
	}
	c.epoch, c.isEpochConfirmed = w.GetEpoch(), isServing || c.isEpochConfirmed && !restored
	c.name, c.clusterID = w.GetCluster(), cmp.Or(w.GetClusterId(), c.clusterID)
	if w.GetFederation() != "" {
		c.isFederated.Store(true)
	}
	if w.GetProblem() == nil {
		if len(w.GetMembers()) > 0 || len(c.members) == 0 { // a node that just started may have no member list
			c.leader, c.members = w.GetLeader(), w.GetMembers()
			c.prefetchDNSLocked()
		}
		// A joining node discovers the leader before it receives the member list.
		if slices.ContainsFunc(w.GetMembers(), func(m *lockstepv1.Member) bool { return m.GetNode() == w.GetLeader().GetNode() }) {
			c.lastMembersWithLeader = w.GetMembers()
		}
	}
	c.mu.Unlock()
	if restored {
		c.handleNewEpoch(w.GetEpoch())
	}
	if p := w.GetProblem(); p != nil {
		return &problemError{code: p.GetCode(), detail: p.GetDetail()}
	}
	return nil
}

// isEpochServing reports whether a Welcome shows that a cluster is serving in the node's epoch. The node must
// either be the leader, or report a leader and multiple voters. A node that is still copying data from
// a restored node reports only one voter.
func isEpochServing(w *lockstepv1.Welcome) bool {
	voters := 0
	for _, m := range w.GetMembers() {
		if m.GetVoter() {
			voters++
		}
	}
	leader := w.GetLeader().GetNode()
	return leader != "" && (leader == w.GetNode() || voters > 1)
}

// confirmEpoch records that the cluster is serving in its current epoch, and returns that epoch. It is
// called after a session has been opened.
func (c *Cluster) confirmEpoch() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isEpochConfirmed = true
	return c.epoch
}

// handleNewEpoch expires all sessions from earlier epochs.
func (c *Cluster) handleNewEpoch(epoch uint64) {
	c.log.Warn("cluster started a new epoch; all sessions have expired", "epoch", epoch)
	c.expireSessionsBeforeEpoch(epoch)
}

func (c *Cluster) expireSessionsBeforeEpoch(epoch uint64) {
	for _, l := range c.links {
		for _, s := range l.sessionsBeforeEpoch(epoch) {
			s.markEnded(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonNewEpoch})
		}
		l.watchHub.resetForRestore()
	}
}

// authRejectionTimeout is how long a majority of nodes must reject the client before pending calls and
// watches fail. This gives nodes time to pick up a certificate change.
const authRejectionTimeout = 2 * time.Second

// authRejection returns the first authentication error, if any, and whether a majority of nodes returned
// one. A single rejection could be caused by clock skew.
func (e *dialRoundError) authRejection() (majority bool, cause error) {
	rejected := 0
	for _, err := range e.errs {
		if errors.Is(err, ErrNotPermitted) {
			cause = cmp.Or(cause, err)
			rejected++
		}
	}
	return 2*rejected > len(e.errs), cause
}

// recordDialRoundLocked tracks whether the cluster is rejecting this client. cause is the dial round's error,
// or nil on success.
func (l *clusterLink) recordDialRoundLocked(cause error) {
	l.authErr = nil
	if all, ok := errors.AsType[*dialRoundError](cause); ok {
		if majority, rejection := all.authRejection(); majority {
			now := l.cluster.clock().Now()
			if l.authErrSince.IsZero() {
				l.authErrSince = now
			}
			if now.Sub(l.authErrSince) >= authRejectionTimeout {
				l.authErr = rejection
			}
			return
		}
	}
	l.authErrSince = time.Time{}
}

func (l *clusterLink) authError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all *dialRoundError
	if l.authErr != nil || l.conn != nil || !errors.As(l.lastConnErr, &all) {
		return l.authErr
	}
	_, cause := all.authRejection()
	return cause
}

// failAll ends all watches with the given error.
func (h *watchHub) failAll(cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failAllLocked(cause)
}

func (h *watchHub) failAllLocked(cause error) {
	for w := range h.allWatchesLocked() {
		w.failLocked(cause)
	}
}
