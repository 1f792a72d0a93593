package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

const (
	// measureInterval is how often the nearest node is reevaluated.
	measureInterval = time.Minute
	// measurePings is the number of round trips measured per node. The minimum is used.
	measurePings = 3
	// Two round-trip times are considered equal if they differ by less than equalWithin plus 1/equalPart
	// of the shorter one.
	equalWithin = time.Millisecond
	equalPart   = 5
)

// measuredNode is a new connection and its round-trip time.
type measuredNode struct {
	dialResult
	roundTrip time.Duration
}

// hasLeader reports whether the node has a leader. Without one, it receives no new events.
func (s measuredNode) hasLeader() bool {
	return s.err == nil && s.conn.welcome.GetLeader().GetNode() != ""
}

func (l *link) measureIfDue(n *conn, now time.Time) {
	l.mu.Lock()
	due := now.After(l.measureAt)
	if due {
		l.measureAt = now.Add(measureInterval/2 + time.Duration(l.cluster.rng.draw(int64(measureInterval))))
	}
	l.mu.Unlock()
	if due {
		l.seek(n, searchGoal{nearer: true})
	}
}

// connectNearest connects to the nearest node. current is the node now in use, if any.
func (l *link) connectNearest(ctx context.Context, avoid, current string) (*conn, error) {
	found, errs := l.measureNodes(ctx, avoid)
	if len(found) == 0 {
		return nil, &roundError{errs: errs}
	}
	l.cluster.rng.shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	best := nearestOf(slices.Clone(found), current)
	for _, s := range found {
		if s.conn != best {
			s.conn.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		}
	}
	return best, nil
}

// nearestOf returns the least loaded of the nearest nodes. It favors the current node so that jitter
// and the client's own load do not cause flapping.
func nearestOf(found []measuredNode, current string) *conn {
	if slices.ContainsFunc(found, measuredNode.hasLeader) {
		found = slices.DeleteFunc(found, func(s measuredNode) bool { return !s.hasLeader() })
	}
	slices.SortStableFunc(found, func(a, b measuredNode) int {
		return cmp.Compare(a.conn.welcome.GetLoadLevel(), b.conn.welcome.GetLoadLevel())
	})
	shortest := slices.MinFunc(found, func(a, b measuredNode) int { return cmp.Compare(a.roundTrip, b.roundTrip) }).roundTrip
	tolerance := equalWithin + shortest/equalPart
	best := found[slices.IndexFunc(found, func(s measuredNode) bool { return s.roundTrip < shortest+tolerance })].conn
	for _, s := range found {
		if s.conn.node() == current && s.roundTrip < shortest+2*tolerance && s.conn.welcome.GetLoadLevel() <= best.welcome.GetLoadLevel()+1 {
			return s.conn
		}
	}
	return best
}

// measureNodes measures all candidates concurrently, including any members discovered along the way.
// Once a node with a leader has responded, much slower nodes are abandoned.
func (l *link) measureNodes(ctx context.Context, avoid string) (found []measuredNode, errs []error) {
	ctx, cancel := l.cluster.withTimeout(ctx, 2*l.cluster.cfg.DialTimeout)
	defer cancel()
	results, dialled := make(chan measuredNode), map[string]bool{}
	var enough <-chan time.Time
	for {
		for _, address := range l.cluster.candidates(avoid) {
			if !dialled[address] {
				dialled[address] = true
				go func() { results <- l.measure(ctx, address) }()
			}
		}
		if len(found)+len(errs) == len(dialled) {
			return found, errs
		}
		select {
		case <-enough:
			cancel()
		case s := <-results:
			if s.err != nil {
				errs = append(errs, s.err)
				continue
			}
			found = append(found, s)
			if enough == nil && s.hasLeader() {
				enough = l.cluster.mono().After(hedgeDelay + 2*measurePings*s.roundTrip)
			}
		}
	}
}

// measure connects to a node and pings it.
func (l *link) measure(ctx context.Context, address string) measuredNode {
	n, err := l.openConn(ctx, address)
	if err != nil {
		return measuredNode{dialResult: dialResult{err: err}}
	}
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	shortest := n.detector.roundTrip
	for i := 0; i < measurePings && err == nil; i++ {
		sent := l.cluster.mono().Now()
		err = n.pingUnused()
		shortest = min(shortest, l.cluster.mono().Since(sent))
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		n.close(err)
		return measuredNode{dialResult: dialResult{err: fmt.Errorf("%s: %w", address, err)}}
	}
	return measuredNode{dialResult{conn: n}, shortest}
}

// pingUnused pings over a connection that is not yet attached to a link.
func (c *conn) pingUnused() error {
	c.lastID++
	ping := &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: &lockstepv1.SendHeartbeats{}}
	if err := c.ops.out.TryEnqueueMessage(&lockstepv1.ClientFrame{Id: c.lastID, Body: ping}); err != nil {
		return err
	}
	return transport.ReadMessage(c.ops.frames, new(lockstepv1.NodeFrame))
}
