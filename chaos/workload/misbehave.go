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

// rogue sends well-formed requests that a correct client never would. The reference model checks the responses.
// It opens its session over HTTP, because the monitors expect native sessions to follow the client rules.
type rogue struct {
	*httpSession
	path, node string
	// ops is a native protocol stream to node. The session is bound to it.
	ops *raw
	// seen holds every grant returned in a response, including grants from other sessions.
	seen []*lockstepv1.Grant
	// leases counts the requested leases.
	leases int
}

// A rogueRequest sends a fixed request and reports whether its outcome is known. Calling it again
// replays the request.
type rogueRequest func(context.Context) bool

// misbehave runs a misbehave step. It sends the last quarter of the requests after ending the session.
func (w *worker) misbehave(ctx context.Context, a *plan.SendBadRequests) bool {
	s := w.openHTTPSession(ctx, new(plan.HTTPSession))
	if s == nil {
		return false
	}
	r := &rogue{httpSession: s, path: a.Path, node: s.http.node(), seen: []*lockstepv1.Grant{{Session: s.id, Owner: 1, Token: 1}}}
	connected, disconnect := w.within(ctx, time.Duration(a.RequestCount)*a.Pause+stealTimeout)
	defer disconnect()
	var err error
	r.ops, err = w.bind(connected, r.node, clientapi.SessionCredential{Session: s.id, Secret: s.secret})
	answered := err == nil && r.sendSome(connected, a.RequestCount-a.RequestCount/4, a.Pause)
	s.sequence += maxSkipped
	return s.end(ctx) && answered && r.sendSome(connected, a.RequestCount/4, a.Pause)
}

// sendSome sends up to count requests, some of which are replays. It stops and returns false if a
// request's outcome is unknown.
func (r *rogue) sendSome(ctx context.Context, count int, pause time.Duration) bool {
	var sent []rogueRequest
	for range count {
		if len(sent) > 0 && r.draw(5) == 0 {
			sent = append(sent, sent[r.draw(len(sent))])
		} else {
			sent = append(sent, r.generate())
		}
		if !r.pause(ctx, pause) || !sent[len(sent)-1](ctx) {
			return false
		}
	}
	return true
}

// maxSkipped is the maximum distance between an out-of-order sequence number and the expected one.
const maxSkipped = 3

// anyHeader returns a request header whose sequence number is sometimes stale, slightly ahead of the
// expected one, or far ahead of it.
func (r *rogue) anyHeader() *lockstepv1.RequestHeader {
	h := r.next()
	switch r.draw(12) {
	case 0, 1:
		h.Sequence -= min(h.Sequence-1, uint64(1+r.draw(maxSkipped)))
	case 2:
		h.Sequence += uint64(1 + r.draw(maxSkipped))
	case 3:
		h.Sequence += 1 << 16
	}
	h.AckedThrough = uint64(r.draw(int(min(h.Sequence, r.sequence))))
	return h
}

// generate returns a random request for a recent grant, which may have been released or may belong to
// another caller.
func (r *rogue) generate() rogueRequest {
	g, h := r.seen[len(r.seen)-1-r.draw(min(len(r.seen), 3))], r.anyHeader()
	path, owner, token := r.path, g.GetOwner(), g.GetToken()
	switch r.draw(8) {
	case 0:
		path += "/below"
	case 1:
		owner = uint64(1 + r.draw(2))
	case 2, 3:
		h.Session = g.GetSession()
	}
	mode := []lockstepv1.Mode{lockstepv1.Mode_MODE_SHARED, lockstepv1.Mode_MODE_EXCLUSIVE}[r.draw(2)]
	hold := int64(100*time.Millisecond) << r.draw(3)
	wait := hold * int64(r.draw(3)/2)
	switch r.draw(15) {
	case 0, 1:
		return prepare(r, h.Session, &lockstepv1.Release{Header: h, Owner: owner, Path: path, Token: token})
	case 2:
		return prepare(r, h.Session, &lockstepv1.Extend{Header: h, Owner: owner, Path: path, Token: token, HoldNs: hold})
	case 3:
		return prepare(r, h.Session, &lockstepv1.Convert{Header: h, Owner: owner, Path: path, Token: token, Mode: mode, WaitNs: wait})
	case 4:
		return prepare(r, h.Session, &lockstepv1.SetValue{Header: h, Path: path, Token: token, Data: []byte(r.unique()), Ephemeral: true})
	case 5:
		return prepare(r, h.Session, &lockstepv1.Validate{Session: h.Session, Owner: owner, Path: path, Token: token})
	case 6:
		target := uint64(1 + r.draw(int(r.sequence)))
		if target >= h.Sequence {
			target++ // a request cannot cancel itself
		}
		return prepare(r, h.Session, &lockstepv1.Cancel{Header: h, TargetSequence: target})
	case 7, 8:
		r.leases++
		if r.draw(2) == 0 {
			path = r.path + "-lease" // usually free, so later requests name a live lease with the wrong path
		}
		return prepare(r, 0, &lockstepv1.AcquireLease{Secret: r.leaseSecret(), Label: r.name, Path: path, Mode: mode, HoldNs: hold})
	case 9:
		return prepare(r, 0, &lockstepv1.ExtendLease{Secret: r.leaseSecret(), Path: path, Token: token, HoldNs: hold})
	case 10:
		return prepare(r, 0, &lockstepv1.ReleaseLease{Secret: r.leaseSecret(), Path: path, Token: token})
	}
	hold *= int64(r.draw(2))
	return prepare(r, h.Session, &lockstepv1.Acquire{Header: h, Owner: owner, Path: path, Mode: mode, WaitNs: wait, HoldNs: hold})
}

// leaseSecret returns the secret of the newest lease, or sometimes the previous one.
func (r *rogue) leaseSecret() []byte {
	return []byte(string(r.secret) + "." + itoa(r.leases-r.draw(4)/3))
}

// prepare builds a request that is sent over HTTP or the native protocol. For lease requests, which
// always use the native protocol, session is 0. Requests for other sessions are not recorded, so they
// must never reach the log.
func prepare[In any](r *rogue, session uint64, request *In) rogueRequest {
	message := any(request).(proto.Message)
	method := "LockService/" + string(proto.MessageName(message).Name())
	return func(ctx context.Context) bool {
		sending, native := r.sendingOf(message), session == 0 || r.draw(2) == 0
		sending.Node, sending.Frame.Id = r.node, 1 // every request reuses this ID
		switch foreign := session != 0 && session != r.id; {
		case foreign && native:
			response := new(lockstepv1.NodeFrame)
			err := r.ops.ask(response, sending.Frame)
			r.recordTheft(session, method, err == nil && response.GetProblem() == nil)
			return err == nil
		case foreign:
			header := []http.Header{r.header, {headerSession: {forged(session)}}}[r.draw(2)]
			_, err := post[lockstepv1.NodeFrame](ctx, r.http, urlOf(r.node, method), header, request)
			r.recordTheft(session, method, err == nil)
			return true
		case native:
			return r.sendNative(sending)
		}
		sending.Attempt = 1
		response, _ := attemptSession(ctx, r.httpSession, sending, method, request) // rejections are included in the response
		return r.learn(response)
	}
}

// sendNative sends a request, sometimes twice without waiting for the first response.
func (r *rogue) sendNative(sending clientapi.RequestAttempt) bool {
	copies := uint32(1 + r.draw(4)/3)
	for sending.Attempt = 1; sending.Attempt <= copies; sending.Attempt++ {
		r.observer().OnRequest(sending)
		if r.ops.send(sending.Frame) != nil {
			return false
		}
	}
	sending.Attempt = 1 // attribute both responses to the first attempt, because they are indistinguishable
	for range copies {
		response := new(lockstepv1.NodeFrame)
		if r.ops.next(response) != nil {
			return false
		}
		r.observer().OnResponse(sending, response)
		if !r.learn(response) {
			return false
		}
	}
	return true
}

// learn remembers the grant in a response, and reports whether the request's outcome is known.
func (r *rogue) learn(f *lockstepv1.NodeFrame) bool {
	if g := cmp.Or(f.GetGranted().GetGrant(), f.GetLeased().GetGrant(), f.GetRejection().GetHolder()); g.GetOwner() != 0 {
		r.seen = append(r.seen, g)
	}
	return f != nil && (f.GetProblem() == nil || f.GetProblem().GetCode() == lockstepv1.Code_CODE_NOT_BOUND)
}
