package workload

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/plan"
	"lockstep/internal/clientapi"
)

// misbehavingClient sends well-formed requests that a correct client never would. The reference
// model checks the responses. It opens its session over HTTP, because the monitors expect native
// sessions to follow the client rules.
type misbehavingClient struct {
	*httpSession
	lockPath, targetNode string
	// nativeStream is connected to targetNode. The session is bound to it.
	nativeStream *rawStream
	// seenGrants holds every grant returned in a response, including grants from other sessions.
	seenGrants []*lockstepv1.Grant
	leaseCount int
}

// A replayableRequest sends a fixed request and reports whether its outcome is known. Calling it again
// replays the request.
type replayableRequest func(context.Context) bool

// runSendBadRequests sends the last quarter of the requests after ending the session.
func (w *worker) runSendBadRequests(ctx context.Context, step *plan.SendBadRequests) bool {
	s := w.openHTTPSession(ctx, new(plan.RunHTTPSession))
	if s == nil {
		return false
	}
	sender := &misbehavingClient{
		httpSession: s, lockPath: step.Path, targetNode: s.apiClient.pickNode(),
		seenGrants: []*lockstepv1.Grant{{Session: s.id, Owner: 1, Token: 1}},
	}
	connCtx, disconnect := w.withTimeout(ctx, time.Duration(step.RequestCount)*step.Pause+hijackTimeout)
	defer disconnect()
	var err error
	sender.nativeStream, err = w.bindOnNewConn(connCtx, sender.targetNode, clientapi.SessionCredential{Session: s.id, Secret: s.secret})
	ok := err == nil && sender.sendRandomRequests(connCtx, step.RequestCount-step.RequestCount/4, step.Pause)
	s.lastSequence += maxSequenceSkew
	return s.endSession(ctx) && ok && sender.sendRandomRequests(connCtx, step.RequestCount/4, step.Pause)
}

// sendRandomRequests sends up to count requests, some of which are replays. It stops and returns false if a
// request's outcome is unknown.
func (c *misbehavingClient) sendRandomRequests(ctx context.Context, count int, pause time.Duration) bool {
	var requests []replayableRequest
	for range count {
		if len(requests) > 0 && c.randIntN(5) == 0 {
			requests = append(requests, requests[c.randIntN(len(requests))])
		} else {
			requests = append(requests, c.randomRequest())
		}
		if !c.sleepUnlessHealed(ctx, pause) || !requests[len(requests)-1](ctx) {
			return false
		}
	}
	return true
}

// maxSequenceSkew is the maximum distance between an out-of-order sequence number and the expected one.
const maxSequenceSkew = 3

// randomHeader returns a request header whose sequence number is sometimes stale, slightly ahead of the
// expected one, or far ahead of it.
func (c *misbehavingClient) randomHeader() *lockstepv1.RequestHeader {
	h := c.nextRequestHeader()
	switch c.randIntN(12) {
	case 0, 1:
		h.Sequence -= min(h.Sequence-1, uint64(1+c.randIntN(maxSequenceSkew)))
	case 2:
		h.Sequence += uint64(1 + c.randIntN(maxSequenceSkew))
	case 3:
		h.Sequence += 1 << 16
	}
	h.AckedThrough = uint64(c.randIntN(int(min(h.Sequence, c.lastSequence))))
	return h
}

// randomRequest returns a random request for a recent grant, which may have been released or may belong to
// another caller.
func (c *misbehavingClient) randomRequest() replayableRequest {
	g, hdr := c.seenGrants[len(c.seenGrants)-1-c.randIntN(min(len(c.seenGrants), 3))], c.randomHeader()
	path, owner, token := c.lockPath, g.GetOwner(), g.GetToken()
	switch c.randIntN(8) {
	case 0:
		path += "/below"
	case 1:
		owner = uint64(1 + c.randIntN(2))
	case 2, 3:
		hdr.Session = g.GetSession()
	}
	mode := []lockstepv1.Mode{lockstepv1.Mode_MODE_SHARED, lockstepv1.Mode_MODE_EXCLUSIVE}[c.randIntN(2)]
	hold := int64(100*time.Millisecond) << c.randIntN(3)
	wait := hold * int64(c.randIntN(3)/2)
	switch c.randIntN(15) {
	case 0, 1:
		return newReplayableRequest(c, hdr.Session, &lockstepv1.Release{Header: hdr, Owner: owner, Path: path, Token: token})
	case 2:
		return newReplayableRequest(c, hdr.Session, &lockstepv1.Extend{Header: hdr, Owner: owner, Path: path, Token: token, HoldNs: hold})
	case 3:
		return newReplayableRequest(c, hdr.Session,
			&lockstepv1.Convert{Header: hdr, Owner: owner, Path: path, Token: token, Mode: mode, WaitNs: wait})
	case 4:
		return newReplayableRequest(c, hdr.Session,
			&lockstepv1.SetValue{Header: hdr, Path: path, Token: token, Data: []byte(c.uniqueString()), Ephemeral: true})
	case 5:
		return newReplayableRequest(c, hdr.Session, &lockstepv1.Validate{Session: hdr.Session, Owner: owner, Path: path, Token: token})
	case 6:
		target := uint64(1 + c.randIntN(int(c.lastSequence)))
		if target >= hdr.Sequence {
			target++ // a request cannot cancel itself
		}
		return newReplayableRequest(c, hdr.Session, &lockstepv1.Cancel{Header: hdr, TargetSequence: target})
	case 7, 8:
		c.leaseCount++
		if c.randIntN(2) == 0 {
			path = c.lockPath + "-lease" // usually free, so later requests name a live lease with the wrong path
		}
		return newReplayableRequest(c, 0,
			&lockstepv1.AcquireLease{Secret: c.pickLeaseSecret(), Label: c.name, Path: path, Mode: mode, HoldNs: hold})
	case 9:
		return newReplayableRequest(c, 0, &lockstepv1.ExtendLease{Secret: c.pickLeaseSecret(), Path: path, Token: token, HoldNs: hold})
	case 10:
		return newReplayableRequest(c, 0, &lockstepv1.ReleaseLease{Secret: c.pickLeaseSecret(), Path: path, Token: token})
	}
	hold *= int64(c.randIntN(2))
	return newReplayableRequest(c, hdr.Session,
		&lockstepv1.Acquire{Header: hdr, Owner: owner, Path: path, Mode: mode, WaitNs: wait, HoldNs: hold})
}

// pickLeaseSecret returns the secret of the newest lease, or sometimes the previous one.
func (c *misbehavingClient) pickLeaseSecret() []byte {
	return []byte(string(c.secret) + "." + itoa(c.leaseCount-c.randIntN(4)/3))
}

// newReplayableRequest builds a request that is sent over HTTP or the native protocol. For lease requests, which
// always use the native protocol, session is 0. Requests for other sessions are not recorded, so they
// must never reach the log.
func newReplayableRequest[In any](r *misbehavingClient, session uint64, request *In) replayableRequest {
	message := any(request).(proto.Message)
	method := "LockService/" + string(proto.MessageName(message).Name())
	return func(ctx context.Context) bool {
		attempt, useNative := r.newRequestAttempt(message), session == 0 || r.randIntN(2) == 0
		attempt.Node, attempt.Frame.Id = r.targetNode, 1 // every request reuses this ID
		switch isForeign := session != 0 && session != r.id; {
		case isForeign && useNative:
			response := new(lockstepv1.NodeFrame)
			err := r.nativeStream.roundTrip(response, attempt.Frame)
			r.recordHijackAttempt(session, method, err == nil && response.GetProblem() == nil)
			return err == nil
		case isForeign:
			header := []http.Header{r.credentialHeader, {sessionHeaderName: {forgedCredential(session)}}}[r.randIntN(2)]
			_, err := postRPC[lockstepv1.NodeFrame](ctx, r.apiClient, rpcEndpoint{r.targetNode, method}, header, request)
			r.recordHijackAttempt(session, method, err == nil)
			return true
		case useNative:
			return r.sendViaNativeStream(attempt)
		}
		attempt.Attempt = 1
		response, _ := sendSessionAttempt(ctx, r.httpSession, attempt, method, request) // rejections are included in the response
		return r.observeResponse(response)
	}
}

// sendViaNativeStream sends a request, sometimes twice without waiting for the first response.
func (c *misbehavingClient) sendViaNativeStream(attempt clientapi.RequestAttempt) bool {
	copies := uint32(1 + c.randIntN(4)/3)
	for attempt.Attempt = 1; attempt.Attempt <= copies; attempt.Attempt++ {
		c.newTrafficObserver().OnRequest(attempt)
		if c.nativeStream.send(attempt.Frame) != nil {
			return false
		}
	}
	attempt.Attempt = 1 // attribute both responses to the first attempt, because they are indistinguishable
	for range copies {
		response := new(lockstepv1.NodeFrame)
		if c.nativeStream.readResponse(response) != nil {
			return false
		}
		c.newTrafficObserver().OnResponse(attempt, response)
		if !c.observeResponse(response) {
			return false
		}
	}
	return true
}

// observeResponse remembers the grant in a response, and reports whether the request's outcome is known.
func (c *misbehavingClient) observeResponse(f *lockstepv1.NodeFrame) bool {
	if g := cmp.Or(f.GetGranted().GetGrant(), f.GetLeased().GetGrant(), f.GetRejection().GetHolder()); g.GetOwner() != 0 {
		c.seenGrants = append(c.seenGrants, g)
	}
	return f != nil && (f.GetProblem() == nil || f.GetProblem().GetCode() == lockstepv1.Code_CODE_NOT_BOUND)
}
