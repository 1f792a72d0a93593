package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// InitCluster implements admin.Client.InitCluster.
func (a internalAPI) InitCluster(ctx context.Context) error {
	const op = "create cluster"
	attempts := clusterInitializer{cluster: a.cluster}
	var lastErr error
	for n := 0; ; n++ {
		err := attempts.sendRequest(ctx)
		if err == nil || isPermanentError(err) {
			return withOp(op, "", err)
		}
		if lastErr == nil || ctx.Err() == nil { // an interrupted attempt does not show what is missing
			lastErr = err
		}
		if ctx.Err() != nil || !a.cluster.backOff(ctx, n) {
			break
		}
	}
	if attempts.isOutcomeUnknown {
		lastErr = joinErrors(ErrOutcomeUnknown, lastErr)
	}
	return withOp(op, "", newUnavailableError(lastErr))
}

type clusterInitializer struct {
	cluster *Cluster
	// targetNode receives every attempt. Nodes with disjoint member lists would each create a cluster.
	targetNode       string
	isOutcomeUnknown bool
}

func (i *clusterInitializer) sendRequest(ctx context.Context) error {
	endpoints := i.cluster.dialAllEndpoints(ctx)
	defer func() {
		for _, e := range endpoints {
			if e.err == nil {
				e.conn.close(errors.New("request finished"))
			}
		}
	}()
	target, err := i.chooseTarget(endpoints)
	if err != nil || ctx.Err() != nil {
		return cmp.Or(err, context.Cause(ctx))
	}
	i.targetNode = target.welcome.GetNode()
	request := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_InitCluster{InitCluster: &lockstepv1.InitCluster{}}}
	ctx, cancel := i.cluster.withTimeout(context.WithoutCancel(ctx), statusTimeout) // wait for the outcome
	defer cancel()
	response, err := target.sendAndReceive(ctx, request)
	switch {
	case err != nil:
		i.isOutcomeUnknown = true
		return err
	case response.GetProblem() != nil:
		_, err = classifyProblem(response.GetProblem())
		return err
	case response.GetRejection() != nil:
		return newRejectionError("", "", response.GetRejection())
	case response.GetDone() == nil:
		return newUnexpectedError("", "", response)
	}
	return nil
}

// chooseTarget returns a connection to a node that has a member list, once every endpoint is known to be
// empty. The node only checks the members that it lists, which omit those that were added later.
func (i *clusterInitializer) chooseTarget(endpoints []dialResult) (*conn, error) {
	var target *conn
	var dialErr error
	for _, e := range endpoints {
		if isPermanentError(e.err) {
			return nil, e.err
		}
		if e.err != nil {
			if slices.Contains(i.cluster.cfg.Endpoints, e.address) {
				dialErr = e.err
			}
			continue
		}
		w := e.conn.welcome
		if w.GetClusterId() != "" {
			detail := fmt.Sprintf("%s belongs to cluster %s with ID %s", w.GetNode(), w.GetCluster(), w.GetClusterId())
			return nil, &Error{Err: ErrInvalid, Reason: ReasonClusterExists, Detail: detail}
		}
		if len(w.GetMembers()) > 0 && (target == nil && i.targetNode == "" || w.GetNode() == i.targetNode) {
			target = e.conn
		}
	}
	if dialErr != nil {
		return nil, fmt.Errorf("every endpoint must respond, because it could have the data of an existing cluster: %w", dialErr)
	}
	if target == nil {
		return nil, errors.New("found no node that has the members option set")
	}
	return target, nil
}

// dialAllEndpoints connects to every endpoint and known member. The caller must close the connections.
func (c *Cluster) dialAllEndpoints(ctx context.Context) []dialResult {
	addresses := c.dialCandidates("" /* avoid */)
	results := make([]dialResult, len(addresses))
	var dials sync.WaitGroup
	for i, address := range addresses {
		dials.Go(func() {
			n, err := c.links[0].openWithRetry(ctx, address, true /* ignoreEpoch */)
			results[i] = dialResult{address, n, err}
		})
	}
	dials.Wait()
	return results
}
