package httpapi

import (
	"cmp"
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func (c *apiCall) startJobRun(ctx context.Context, m *lockstepv1.StartRun) (*lockstepv1.StartRunResponse, error) {
	nonce, err := c.requestID(m.GetNonce())
	if err != nil {
		return nil, err
	}
	m.Nonce = nonce
	m.Host = cmp.Or(m.GetHost(), c.clientHost())
	response, err := c.send(ctx, newClientFrame(m))
	started := response.GetRunStarted()
	return &lockstepv1.StartRunResponse{Run: started.GetRun(), Nonce: nonce, Position: started.GetPosition()}, err
}

func (c *apiCall) deleteJobRun(ctx context.Context, m *lockstepv1.DeleteRun) (*lockstepv1.DeleteRunResponse, error) {
	if m.GetToken() == 0 && !m.GetClearFloor() && !m.GetPrune() {
		response, err := c.send(ctx, newClientFrame(&lockstepv1.GetRun{Path: m.GetPath(), Id: m.GetId()}))
		run := response.GetRunInfo().GetRun()
		if run == nil {
			return new(lockstepv1.DeleteRunResponse), err
		}
		m.Token = run.GetToken()
	}
	_, err := c.send(ctx, newClientFrame(m))
	return new(lockstepv1.DeleteRunResponse), err
}
