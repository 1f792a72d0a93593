package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func (c *apiCall) takeRateLimitPermits(
	ctx context.Context, m *lockstepv1.RateLimitServiceTakeRequest,
) (*lockstepv1.RateLimitServiceTakeResponse, error) {
	request, err := c.buildPermitsRequest(m)
	if err != nil {
		return nil, err
	}
	began := c.conn.clock.Now()
	response, err := c.send(ctx, newPermitsFrame(request))
	decision := response.GetRateDecision()
	if decision.GetQueued() && !m.GetPoll() {
		decision, err = c.awaitPermits(ctx, request, began, time.Duration(decision.GetRetryAfterNs()))
	}
	if err != nil {
		return nil, err
	}
	retryAfterMs := (uint64(decision.GetRetryAfterNs()) + 1e6 - 1) / 1e6
	return &lockstepv1.RateLimitServiceTakeResponse{
		Allowed: new(decision.GetAllowed()), Remaining: new(float64(decision.GetRemaining())),
		RetryAfterMs: new(float64(retryAfterMs)), Queued: decision.GetQueued(),
	}, nil
}

func newPermitsFrame(m *lockstepv1.TakePermits) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_TakePermits{TakePermits: m}}
}

func (c *apiCall) buildPermitsRequest(m *lockstepv1.RateLimitServiceTakeRequest) (*lockstepv1.TakePermits, error) {
	id, err := c.requestID(m.GetRequestId())
	switch {
	case err != nil:
		return nil, err
	case (m.GetPoll() || m.GetWithdraw()) && m.GetRequestId() == "" && c.header.Get(idempotencyKeyHeader) == "":
		return nil, invalidf("poll and withdraw require a request ID: add `requestId`")
	case m.GetWaitMs() < -1:
		return nil, newOutOfRangeError("waitMs", m.GetWaitMs())
	}
	request := &lockstepv1.TakePermits{RequestId: id, WaitNs: max(-1, int64(m.GetWaitMs())*1e6), Withdraw: m.GetWithdraw(), Peek: m.GetPeek()}
	first := []*lockstepv1.RateLimitServiceTakeRequest_Limit{
		{Path: m.GetPath(), Key: m.GetKey(), Rate: m.GetRate(), PeriodMs: m.GetPeriodMs(), Burst: m.Burst, Cost: m.Cost},
	}
	for _, l := range append(first, m.GetAdditionalLimits()...) {
		if longest := uint64(engine.MaxPeriod.Milliseconds()); l.GetPeriodMs() == 0 || l.GetPeriodMs() > longest {
			return nil, invalidf("invalid periodMs %d: must be between 1 and %d", l.GetPeriodMs(), longest)
		}
		request.Limits = append(request.Limits, &lockstepv1.RateLimit{
			Path: l.GetPath(), Key: []byte(l.GetKey()), Rate: l.GetRate(), PeriodNs: int64(l.GetPeriodMs()) * 1e6,
			Burst: *cmp.Or(l.Burst, &l.Rate), Cost: *cmp.Or(l.Cost, new(uint64(1))),
		})
	}
	return request, nil
}

// requestID returns the ID from the request body, or derives it from the Idempotency-Key header. If
// neither is set, it generates an ID so that the gateway can retry safely.
func (c *apiCall) requestID(given string) (string, error) {
	switch key, err := c.idempotencyKey(); {
	case err != nil || given != "":
		return given, err
	case key != nil:
		return hex.EncodeToString(key), nil
	default:
		return rand.Text(), nil
	}
}

// awaitPermits polls a queued request until it is allowed or denied. It withdraws the request if the
// client disconnects.
func (c *apiCall) awaitPermits(
	ctx context.Context, first *lockstepv1.TakePermits, began time.Time, pause time.Duration,
) (*lockstepv1.RateDecision, error) {
	c.isLongRunning = true
	for c.sleep(ctx, pause) {
		wait := first.GetWaitNs()
		if wait > 0 {
			wait = max(0, wait-int64(c.conn.clock.Since(began)))
		}
		poll := &lockstepv1.TakePermits{Limits: first.GetLimits(), RequestId: first.GetRequestId(), WaitNs: wait}
		response, err := c.send(ctx, newPermitsFrame(poll))
		switch decision := response.GetRateDecision(); {
		case decision.GetQueued():
			pause = time.Duration(decision.GetRetryAfterNs())
		case wait != 0 && problemCodeOf(err) == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
			pause = quotaBackoff // stay queued even though other requests have used up the quota
		case err == nil || ctx.Err() == nil:
			return decision, err
		}
	}
	c.sendBestEffort(ctx, newPermitsFrame(&lockstepv1.TakePermits{Limits: first.GetLimits(), RequestId: first.GetRequestId(), Withdraw: true}))
	return nil, context.Cause(ctx)
}

func (c *apiCall) resetRateLimiter(ctx context.Context, m *lockstepv1.ResetLimiter) (*lockstepv1.RateLimitServiceResetResponse, error) {
	id, err := c.requestID(m.GetRequestId())
	if err != nil {
		return nil, err
	}
	m.RequestId = id
	_, err = c.send(ctx, newClientFrame(m))
	return new(lockstepv1.RateLimitServiceResetResponse), err
}
