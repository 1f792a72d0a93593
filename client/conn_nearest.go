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
	// rttMeasureInterval is how often the nearest node is reevaluated.
	rttMeasureInterval = time.Minute
	// rttSampleCount is the number of round trips measured per node. The minimum is used.
	rttSampleCount = 3
	// Two round-trip times are considered equal if they differ by less than rttTolerance plus
	// 1/rttToleranceDivisor of the shorter one.
	rttTolerance        = time.Millisecond
	rttToleranceDivisor = 5
)

type nodeRTTResult struct {
	dialResult
	roundTrip time.Duration
}

// hasLeader reports whether the node has a leader. Without one, it receives no new events.
func (r nodeRTTResult) hasLeader() bool {
	return r.err == nil && r.conn.welcome.GetLeader().GetNode() != ""
}

func (l *clusterLink) searchNearestIfDue(n *conn, now time.Time) {
	l.mu.Lock()
	due := now.After(l.nextRTTMeasureAt)
	if due {
		l.nextRTTMeasureAt = now.Add(rttMeasureInterval/2 + time.Duration(l.cluster.rng.int64N(int64(rttMeasureInterval))))
	}
	l.mu.Unlock()
	if due {
		l.startNodeSearch(n, nodeSearch{seeksNearerNode: true})
	}
}

// connectNearest connects to the nearest node. current is the node now in use, if any.
func (l *clusterLink) connectNearest(ctx context.Context, avoid, current string) (*conn, error) {
	found, errs := l.measureNodeRTTs(ctx, avoid)
	if len(found) == 0 {
		return nil, &dialRoundError{errs: errs}
	}
	l.cluster.rng.shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	best := pickNearestConn(slices.Clone(found), current)
	for _, s := range found {
		if s.conn != best {
			s.conn.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		}
	}
	return best, nil
}

// pickNearestConn returns the least loaded of the nearest nodes. It favors the current node so that jitter
// and the client's own load do not cause flapping.
func pickNearestConn(found []nodeRTTResult, current string) *conn {
	if slices.ContainsFunc(found, nodeRTTResult.hasLeader) {
		found = slices.DeleteFunc(found, func(s nodeRTTResult) bool { return !s.hasLeader() })
	}
	slices.SortStableFunc(found, func(a, b nodeRTTResult) int {
		return cmp.Compare(a.conn.welcome.GetLoadLevel(), b.conn.welcome.GetLoadLevel())
	})
	shortest := slices.MinFunc(found, func(a, b nodeRTTResult) int { return cmp.Compare(a.roundTrip, b.roundTrip) }).roundTrip
	tolerance := rttTolerance + shortest/rttToleranceDivisor
	best := found[slices.IndexFunc(found, func(s nodeRTTResult) bool { return s.roundTrip < shortest+tolerance })].conn
	for _, s := range found {
		if s.conn.nodeID() == current && s.roundTrip < shortest+2*tolerance && s.conn.welcome.GetLoadLevel() <= best.welcome.GetLoadLevel()+1 {
			return s.conn
		}
	}
	return best
}

// measureNodeRTTs measures all candidates concurrently, including any members discovered along the way.
// Once a node with a leader has responded, much slower nodes are abandoned.
func (l *clusterLink) measureNodeRTTs(ctx context.Context, avoid string) (found []nodeRTTResult, errs []error) {
	ctx, cancel := l.cluster.withTimeout(ctx, 2*l.cluster.cfg.DialTimeout)
	defer cancel()
	results, dialled := make(chan nodeRTTResult), map[string]bool{}
	var enough <-chan time.Time
	for {
		for _, address := range l.cluster.dialCandidates(avoid) {
			if !dialled[address] {
				dialled[address] = true
				go func() { results <- l.measureNodeRTT(ctx, address) }()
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
				enough = l.cluster.clock().After(dialHedgeDelay + 2*rttSampleCount*s.roundTrip)
			}
		}
	}
}

// measureNodeRTT connects to a node and pings it.
func (l *clusterLink) measureNodeRTT(ctx context.Context, address string) nodeRTTResult {
	n, err := l.openConn(ctx, address)
	if err != nil {
		return nodeRTTResult{dialResult: dialResult{err: err}}
	}
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	shortest := n.failureDetector.roundTrip
	for i := 0; i < rttSampleCount && err == nil; i++ {
		sent := l.cluster.clock().Now()
		err = n.pingBeforeAttach()
		shortest = min(shortest, l.cluster.clock().Since(sent))
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		n.close(err)
		return nodeRTTResult{dialResult: dialResult{err: fmt.Errorf("%s: %w", address, err)}}
	}
	return nodeRTTResult{dialResult{conn: n}, shortest}
}

func (c *conn) pingBeforeAttach() error {
	c.lastWireID++
	ping := &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: &lockstepv1.SendHeartbeats{}}
	if err := c.requestStream.writer.TryEnqueueMessage(&lockstepv1.ClientFrame{Id: c.lastWireID, Body: ping}); err != nil {
		return err
	}
	return transport.ReadMessage(c.requestStream.reader, new(lockstepv1.NodeFrame))
}
