package workload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/plan"
	"lockstep/chaos/trafficlog"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

// httpLease implements LeaseHandle over HTTP. It computes its expiry from the validForMs response field.
type httpLease struct {
	*httpClient
	lease        workerLease
	grants       []client.GrantInfo
	validitySpan validity.Span
	// adopterName is set if this handle adopted the lease. adopterID is its hash, as stored in the Raft
	// log.
	adopterName string
	adopterID   uint64
	// reportedWait and reportedValidity come from the last response.
	reportedWait, reportedValidity time.Duration
}

// leaseResponse is the response to Acquire, Adopt and Extend.
type leaseResponse interface {
	GetLease() uint64
	GetValidForMs() uint32
	GetToken() uint64
	GetFloor() uint64
	GetAdditionalGrants() []*lockstepv1.LeasedLock
}

// deriveLeaseSecret computes the secret and nonce that the server derives from an idempotency key. The oracles
// use them to find requests in the log.
func (p *clientProcess) deriveLeaseSecret(key string) (secret, secretHash string, nonce uint64) {
	sum := sha256.Sum256([]byte(p.deps.Principal + "\x00" + key))
	secret = fmt.Sprintf("own:%x", sum[:16])
	return secret, trafficlog.SecretHash(fmt.Appendf(nil, "own:%q%s", p.deps.Principal, secret)), binary.BigEndian.Uint64(sum[:]) | 1
}

// leasePollInterval is longer than some TTLs, so a lease can expire before its caller learns of the grant.
const leasePollInterval = 100 * time.Millisecond

// acquire sends the Acquire request. On cancellation, it disconnects without withdrawing the request.
func (l *httpLease) acquire(ctx context.Context) error {
	call := l.lease.AcquireCall
	// The call's additional locks are sorted, but the API accepts any order.
	locks := call.AdditionalLocks.Items()
	slices.Reverse(locks)
	request := l.newAcquireRequest(locks)
	for {
		response, sentAt, err := sendLeaseRequest[lockstepv1.LeaseServiceAcquireResponse](ctx, l,
			"Acquire", l.lease.idempotencyKey, request, history.Command{
				Kind: history.CommandAcquireLease, Path: call.Path, Mode: call.Mode, Permits: call.Permits, TotalPermits: call.TotalPermits,
				AdditionalLocks: history.ListOf(locks...), Label: request.GetLabel(),
				Data: call.Data, Wait: call.Wait, Hold: call.Hold, LockDelay: call.LockDelay, Priority: call.Priority,
				CheckVersion: call.CheckVersion, IfVersion: call.IfVersion,
			})
		if err != nil {
			return err
		}
		if !response.GetQueued() {
			l.lease.Secret = response.GetSecret()
			l.lease.AcquireCall.SecretHash = cmp.Or(call.SecretHash, trafficlog.SecretHash([]byte(l.lease.Secret)))
			l.applyResponse(response, sentAt, response.ValidForMs)
			l.reportedWait = time.Duration(response.GetWaitedMs()) * time.Millisecond
			return nil
		}
		if !l.sleep(ctx, leasePollInterval) {
			return &client.Error{Err: client.ErrOutcomeUnknown, Detail: "the request is still queued"}
		}
	}
}

// lockRequestWithoutDefaults omits the mode and permits if the server infers them.
func lockRequestWithoutDefaults(lock history.LockRequest) *lockstepv1.LockRequest {
	request := &lockstepv1.LockRequest{Path: lock.Path, TotalPermits: lock.TotalPermits}
	if lock.Mode != history.Exclusive && lock.Mode != history.Permit {
		request.Mode = lockstepv1.Mode(lock.Mode)
	}
	if lock.Permits > 1 {
		request.Permits = lock.Permits
	}
	return request
}

func (l *httpLease) newAcquireRequest(additionalLocks []history.LockRequest) *lockstepv1.LeaseServiceAcquireRequest {
	call := l.lease.AcquireCall
	first := lockRequestWithoutDefaults(history.LockRequest{Mode: call.Mode, Permits: call.Permits})
	request := &lockstepv1.LeaseServiceAcquireRequest{
		Path: call.Path, Mode: first.GetMode(), Permits: first.GetPermits(), TotalPermits: call.TotalPermits,
		Label: call.Worker, Value: call.Data, UntilReleased: call.Hold == 0, Poll: l.lease.polls && l.lease.Secret != "",
		WaitMs: int32(call.Wait.Milliseconds()), LockDelayMs: uint32(call.LockDelay.Milliseconds()), Priority: call.Priority,
	}
	for _, lock := range additionalLocks {
		request.AdditionalLocks = append(request.AdditionalLocks, lockRequestWithoutDefaults(lock))
	}
	if call.Hold != plan.DefaultHTTPLeaseTTL {
		request.TtlMs = optionalTTLMs(call.Hold)
	}
	if call.Wait == plan.Forever {
		request.WaitMs = -1
	}
	if call.CheckVersion {
		request.IfVersion = &call.IfVersion
	}
	if l.lease.idempotencyKey == "" {
		request.Secret = l.lease.Secret
	}
	if l.lease.Secret == "" { // the oracles find the request in the log by its label
		request.Label = fmt.Sprint(call.Worker, " ", call.Op)
	}
	return request
}

func (l *httpLease) adopt(ctx context.Context, ttl time.Duration) error {
	l.adopterName = fmt.Sprint("the adopter of call ", l.deps.NextOpID())
	sum := sha256.Sum256([]byte(l.adopterName))
	l.adopterID = binary.BigEndian.Uint64(sum[:])
	command := history.Command{Kind: history.CommandExtendLease, Hold: ttl, Adopter: l.adopterID}
	request := &lockstepv1.LeaseServiceAdoptRequest{Secret: l.lease.Secret, TtlMs: optionalTTLMs(ttl), Adopter: l.adopterName}
	response, sentAt, err := sendLeaseRequest[lockstepv1.LeaseServiceAdoptResponse](ctx, l, "Adopt", "" /* key */, request, command)
	if err == nil {
		l.applyResponse(response, sentAt, response.ValidForMs)
	}
	return err
}

func (l *httpLease) Extend(ctx context.Context, ttl time.Duration) error {
	command, key := history.Command{Kind: history.CommandExtendLease, Hold: ttl, Token: l.firstToken(), Adopter: l.adopterID}, ""
	if l.lease.idempotencyKey != "" {
		key = fmt.Sprint("the key of extension ", l.deps.NextOpID())
		_, _, command.Nonce = l.deriveLeaseSecret(key)
	}
	if l.randIntN(2) == 0 {
		command.Path = l.lease.AcquireCall.Path
	}
	request := &lockstepv1.LeaseServiceExtendRequest{
		Secret: l.lease.Secret, Path: command.Path, Token: command.Token, TtlMs: optionalTTLMs(ttl), Adopter: l.adopterName,
	}
	response, sentAt, err := sendLeaseRequest[lockstepv1.LeaseServiceExtendResponse](ctx, l, "Extend", key, request, command)
	if err == nil {
		l.applyResponse(response, sentAt, response.ValidForMs)
	}
	return err
}

func (l *httpLease) Release(ctx context.Context) error {
	l.validitySpan = validity.Span{}
	command := history.Command{Kind: history.CommandReleaseLease, Adopter: l.adopterID}
	if len(l.grants) == 1 && l.randIntN(2) == 0 {
		command.Path, command.Token = l.lease.AcquireCall.Path, l.firstToken()
	}
	request := &lockstepv1.LeaseServiceReleaseRequest{Secret: l.lease.Secret, Path: command.Path, Token: command.Token, Adopter: l.adopterName}
	_, _, err := sendLeaseRequest[lockstepv1.LeaseServiceReleaseResponse](ctx, l, "Release", "" /* key */, request, command)
	return err
}

// sendLeaseRequest sends a request and returns the response and the send time of the last attempt. It records
// each attempt first, because the command can appear in the log from then on.
func sendLeaseRequest[Out, In any](
	ctx context.Context, l *httpLease, method, key string, request *In, command history.Command,
) (result *Out, sentAt validity.ClockReading, err error) {
	header := http.Header{}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	command.SecretHash = l.lease.AcquireCall.SecretHash
	event := history.Request{Client: l.cfg.ClientName, Call: httpCallNumberBase + l.deps.NextOpID(), Command: command}
	// Gateways resend waiting requests, and net/http silently retries requests with an idempotency key.
	isSentOncePerAttempt := command.Wait == 0 && key == ""
	attempt := func(node string) error {
		sentAt = l.readClocks()
		event.Attempt++
		event.Node = node
		l.recorder.Record(event)
		response, err := postRPC[Out](ctx, l.httpClient, rpcEndpoint{node, "LeaseService/" + method}, header, request)
		if err == nil {
			result = response.message
		}
		// These errors only prove that the request had no effect if it was sent exactly once.
		code := frameFromError(err).GetProblem().GetCode()
		if (code == lockstepv1.Code_CODE_NO_LEADER || isUnauthenticated(err)) && isSentOncePerAttempt {
			problem := history.Result{Kind: history.ResultProblem, Code: history.Code(code)}
			l.recorder.Record(history.Response{Client: event.Client, Call: event.Call, Attempt: event.Attempt, Node: node, Result: problem})
		}
		return err
	}
	if l.lease.Secret == "" {
		err = l.sendOnce(attempt)
	} else {
		err = l.sendWithRetries(ctx, l.lease.resendRequests, attempt)
	}
	if isUnauthenticated(err) && l.planMayRevokeCertificate() && (event.Attempt > 1 || !isSentOncePerAttempt) {
		// The request may have been queued or executed before the revocation.
		return result, sentAt, &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
	}
	return result, sentAt, toClientError(err)
}

func (c *httpClient) planMayRevokeCertificate() bool {
	return slices.ContainsFunc(c.cfg.Plan.Faults, func(f plan.Fault) bool { return f.KindName() == "revoked-certificate" })
}

func optionalTTLMs(ttl time.Duration) *uint32 {
	if ttl == 0 {
		return nil
	}
	return new(uint32(ttl.Milliseconds()))
}

func (l *httpLease) applyResponse(response leaseResponse, sentAt validity.ClockReading, validForMs *uint32) {
	l.reportedWait, l.reportedValidity = 0, time.Duration(response.GetValidForMs())*time.Millisecond
	if validForMs == nil { // the lease never expires
		validForMs = new(uint32(math.MaxUint32))
	}
	l.grants, l.validitySpan = nil, validity.NewSpan(sentAt, time.Duration(*validForMs)*time.Millisecond)
	first := &lockstepv1.LeasedLock{Token: response.GetToken(), Floor: new(response.GetFloor())}
	for _, g := range append([]*lockstepv1.LeasedLock{first}, response.GetAdditionalGrants()...) {
		l.grants = append(l.grants, client.GrantInfo{
			Session: client.SessionID(response.GetLease()), Token: client.Token(g.GetToken()), Floor: client.Token(g.GetFloor()),
		})
	}
}

// firstToken returns the token of the first grant, or 0.
func (l *httpLease) firstToken() uint64 {
	if len(l.grants) == 0 {
		return 0
	}
	return uint64(l.grants[0].Token)
}

func (l *httpLease) Grants() []client.GrantInfo { return l.grants }
func (l *httpLease) HeldUntil() time.Time       { return l.validitySpanExpiry(&l.validitySpan) }
