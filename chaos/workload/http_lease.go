package workload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/plan"
	"lockstep/chaos/trafficlog"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

// httpLease implements Lease over HTTP. It computes its expiry from the validForMs response field.
type httpLease struct {
	*httpClient
	use    leaseUse
	grants []client.GrantInfo
	span   validity.Span
	// adopter is the adopter name, if this handle adopted the lease. adopterID is the hash of that name,
	// as stored in the Raft log.
	adopter   string
	adopterID uint64
	// waited and validFor are the wait time and the remaining validity reported in the last response.
	waited, validFor time.Duration
}

// leased is the response to Acquire, Adopt and Extend.
type leased interface {
	GetLease() uint64
	GetValidForMs() uint32
	GetToken() uint64
	GetFloor() uint64
	GetAdditionalGrants() []*lockstepv1.LeasedLock
}

// derive computes the secret and nonce that the server derives from an idempotency key. The oracles
// use them to find requests in the log.
func (p *process) derive(key string) (secret, secretHash string, nonce uint64) {
	sum := sha256.Sum256([]byte(p.deps.Principal + "\x00" + key))
	secret = fmt.Sprintf("own:%x", sum[:16])
	return secret, trafficlog.SecretHash(fmt.Appendf(nil, "own:%q%s", p.deps.Principal, secret)), binary.BigEndian.Uint64(sum[:]) | 1
}

// acquire sends the Acquire request. On cancellation, it disconnects without withdrawing the request.
func (l *httpLease) acquire(ctx context.Context) error {
	a := l.use.Call
	request := &lockstepv1.LeaseServiceAcquireRequest{
		Path: a.Path, Permits: a.Permits, TotalPermits: a.TotalPermits, Label: a.Worker, Value: a.Data,
		TtlMs: ttlMs(a.Hold), UntilReleased: a.Hold == 0,
		WaitMs: int32(a.Wait.Milliseconds()), LockDelayMs: uint32(a.LockDelay.Milliseconds()), Priority: a.Priority,
	}
	for _, w := range a.AdditionalLocks.Items() {
		request.AdditionalLocks = append(request.AdditionalLocks, &lockstepv1.LockRequest{
			Path: w.Path, Mode: lockstepv1.Mode(w.Mode), Permits: w.Permits, TotalPermits: w.TotalPermits,
		})
	}
	if a.Mode != history.Exclusive && a.Mode != history.Permit { // the server infers these modes if none is given
		request.Mode = lockstepv1.Mode(a.Mode)
	}
	if a.Wait == plan.Forever {
		request.WaitMs = -1
	}
	if a.CheckVersion {
		request.IfVersion = &a.IfVersion
	}
	if l.use.key == "" {
		request.Secret = l.use.Secret
	}
	if l.use.Secret == "" { // the oracles find the request in the log by its label
		request.Label = fmt.Sprint(a.Worker, " ", a.Op)
	}
	answer, sent, err := askLease[lockstepv1.LeaseServiceAcquireResponse](ctx, l, "Acquire", l.use.key, request, history.Command{
		Kind: history.CommandAcquireLease, Path: a.Path, Mode: a.Mode, Permits: a.Permits, TotalPermits: a.TotalPermits,
		AdditionalLocks: a.AdditionalLocks, Label: request.GetLabel(),
		Data: a.Data, Wait: a.Wait, Hold: a.Hold, LockDelay: a.LockDelay, Priority: a.Priority,
		CheckVersion: a.CheckVersion, IfVersion: a.IfVersion,
	})
	if err != nil {
		return err
	}
	l.use.Secret = answer.GetSecret()
	l.use.Call.SecretHash = cmp.Or(a.SecretHash, trafficlog.SecretHash([]byte(l.use.Secret)))
	l.learn(answer, sent, answer.ValidForMs)
	l.waited = time.Duration(answer.GetWaitedMs()) * time.Millisecond
	return nil
}

func (l *httpLease) adopt(ctx context.Context, ttl time.Duration) error {
	l.adopter = fmt.Sprint("the adopter of call ", l.deps.NextOp())
	sum := sha256.Sum256([]byte(l.adopter))
	l.adopterID = binary.BigEndian.Uint64(sum[:])
	command := history.Command{Kind: history.CommandExtendLease, Hold: ttl, Adopter: l.adopterID}
	request := &lockstepv1.LeaseServiceAdoptRequest{Secret: l.use.Secret, TtlMs: ttlMs(ttl), Adopter: l.adopter}
	response, sent, err := askLease[lockstepv1.LeaseServiceAdoptResponse](ctx, l, "Adopt", "" /* key */, request, command)
	if err == nil {
		l.learn(response, sent, response.ValidForMs)
	}
	return err
}

func (l *httpLease) Extend(ctx context.Context, ttl time.Duration) error {
	command, key := history.Command{Kind: history.CommandExtendLease, Hold: ttl, Token: l.token(), Adopter: l.adopterID}, ""
	if l.use.key != "" {
		key = fmt.Sprint("the key of extension ", l.deps.NextOp())
		_, _, command.Nonce = l.derive(key)
	}
	request := &lockstepv1.LeaseServiceExtendRequest{Secret: l.use.Secret, Token: command.Token, TtlMs: ttlMs(ttl), Adopter: l.adopter}
	answer, sent, err := askLease[lockstepv1.LeaseServiceExtendResponse](ctx, l, "Extend", key, request, command)
	if err == nil {
		l.learn(answer, sent, answer.ValidForMs)
	}
	return err
}

func (l *httpLease) Release(ctx context.Context) error {
	l.span = validity.Span{}
	command := history.Command{Kind: history.CommandReleaseLease, Adopter: l.adopterID}
	if len(l.grants) == 1 && l.draw(2) == 0 {
		command.Path, command.Token = l.use.Call.Path, l.token()
	}
	request := &lockstepv1.LeaseServiceReleaseRequest{Secret: l.use.Secret, Path: command.Path, Token: command.Token, Adopter: l.adopter}
	_, _, err := askLease[lockstepv1.LeaseServiceReleaseResponse](ctx, l, "Release", "" /* key */, request, command)
	return err
}

// askLease sends a request and returns the response and the send time of the last attempt. It records
// each attempt first, because the command can appear in the log from then on.
func askLease[Out, In any](
	ctx context.Context, l *httpLease, method, key string, request *In, command history.Command,
) (answer *Out, sent validity.Reading, err error) {
	header := http.Header{}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	command.SecretHash = l.use.Call.SecretHash
	record := history.Request{Client: l.cfg.Client, Call: firstHTTPCall + l.deps.NextOp(), Command: command}
	attempt := func(node string) error {
		sent = l.reading()
		record.Attempt++
		record.Node = node
		l.record.Record(record)
		response, err := post[Out](ctx, l.httpClient, urlOf(node, "LeaseService/"+method), header, request)
		if err == nil {
			answer = response.Msg
		}
		// A no-leader error only proves that the request had no effect if it was sent exactly once. Gateways resend
		// waiting requests, and net/http silently retries requests with an idempotency key.
		if frameIn(err).GetProblem().GetCode() == lockstepv1.Code_CODE_NO_LEADER && command.Wait == 0 && key == "" {
			denial := history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader}
			l.record.Record(history.Response{Client: record.Client, Call: record.Call, Attempt: record.Attempt, Node: node, Result: denial})
		}
		return err
	}
	if l.use.Secret == "" {
		err = l.once(attempt)
	} else {
		err = l.retry(ctx, l.use.repeats, attempt)
	}
	return answer, sent, clientError(err)
}

func ttlMs(ttl time.Duration) *uint32 {
	if ttl == 0 {
		return nil
	}
	return new(uint32(ttl.Milliseconds()))
}

func (l *httpLease) learn(answer leased, sent validity.Reading, validForMs *uint32) {
	l.waited, l.validFor = 0, time.Duration(answer.GetValidForMs())*time.Millisecond
	if validForMs == nil { // the lease never expires
		validForMs = new(uint32(math.MaxUint32))
	}
	l.grants, l.span = nil, validity.Since(sent, time.Duration(*validForMs)*time.Millisecond)
	first := &lockstepv1.LeasedLock{Token: answer.GetToken(), Floor: new(answer.GetFloor())}
	for _, g := range append([]*lockstepv1.LeasedLock{first}, answer.GetAdditionalGrants()...) {
		l.grants = append(l.grants, client.GrantInfo{
			Session: client.SessionID(answer.GetLease()), Token: client.Token(g.GetToken()), Floor: client.Token(g.GetFloor()),
		})
	}
}

// token returns the token of the first grant, or 0.
func (l *httpLease) token() uint64 {
	if len(l.grants) == 0 {
		return 0
	}
	return uint64(l.grants[0].Token)
}

func (l *httpLease) Grants() []client.GrantInfo { return l.grants }
func (l *httpLease) HeldUntil() time.Time       { return l.spanExpiry(&l.span) }
