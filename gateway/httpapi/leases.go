package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/logtime"
	"lockstep/nodes/serve"
)

const (
	defaultTTL = 30 * time.Second
	headerKey  = "Idempotency-Key"
	// minKey is the minimum length of an idempotency key or adopter ID. Shorter values could collide.
	minKey = 16
	// quotaBackoff is how long a waiting lease pauses when its principal is over its request quota.
	quotaBackoff = 250 * time.Millisecond
)

// acquire implements LeaseService.Acquire.
func (c *call) acquire(ctx context.Context, m *lockstepv1.LeaseServiceAcquireRequest) (*lockstepv1.LeaseServiceAcquireResponse, error) {
	request, err := c.leaseFor(m)
	if err != nil {
		return nil, err
	}
	generated := len(request.GetSecret()) == 0
	if generated && m.GetPoll() {
		return nil, invalid("poll requires a secret to identify the request: add `secret`")
	}
	if generated {
		request.Secret = []byte(rand.Text())
	}
	lease, waited, err := c.claim(ctx, request, m.GetPoll())
	if err != nil {
		if generated {
			c.withdraw(ctx, request.GetSecret(), err)
		}
		return nil, err
	}
	if lease.GetWaiter() != 0 {
		return &lockstepv1.LeaseServiceAcquireResponse{Secret: string(request.GetSecret()), Lease: lease.GetSession(), Queued: true}, nil
	}
	g := lease.GetGrant()
	return &lockstepv1.LeaseServiceAcquireResponse{
		Secret: string(request.GetSecret()), Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor()),
		ValidForMs: validFor(lease, waited), WaitedMs: milliseconds(waited), AdditionalGrants: additionalLocks(lease), Lease: lease.GetSession(),
	}, nil
}

// leaseFor validates a request and fills in the defaults. The secret stays empty if the client sent neither a secret nor an
// idempotency key.
func (c *call) leaseFor(m *lockstepv1.LeaseServiceAcquireRequest) (*lockstepv1.AcquireLease, error) {
	key, keyErr := c.idempotencyKey()
	hold, ttlErr := parseTTL(m.TtlMs)
	switch err := cmp.Or(keyErr, ttlErr); {
	case err != nil:
		return nil, err
	case m.GetUntilReleased() && hold != 0:
		return nil, invalid("ttlMs and untilReleased are mutually exclusive")
	case m.GetPermits() > 0 && m.GetTotalPermits() == 0:
		return nil, invalid("permits requires the semaphore size: add `totalPermits`")
	case m.GetWaitMs() < -1:
		return nil, invalid("invalid waitMs %d: use -1 to wait indefinitely", m.GetWaitMs())
	case !m.GetUntilReleased():
		hold = cmp.Or(hold, defaultTTL)
	}
	request := &lockstepv1.AcquireLease{
		Secret: []byte(m.GetSecret()), Label: m.GetLabel(), Host: m.GetHost(), Path: m.GetPath(),
		TotalPermits: m.GetTotalPermits(), Link: m.GetLink(),
		WaitNs: max(-1, int64(m.GetWaitMs())*1e6), HoldNs: int64(hold), LockDelayNs: int64(m.GetLockDelayMs()) * 1e6,
		Priority: m.GetPriority(), AdditionalLocks: m.GetAdditionalLocks(), Data: []byte(m.GetValue()), IfVersion: m.IfVersion,
	}
	if m.GetSecret() == "" && key != nil { // proxies may log the key, so scope the secret to this principal
		request.Secret = hex.AppendEncode([]byte(serve.ScopedSecretPrefix), key)
	}
	if request.GetLabel() == "" { // setting a label hides the client's address from other principals
		request.Label = c.label(cmp.Or(c.header.Get("User-Agent"), "HTTP"))
		request.Host = cmp.Or(m.GetHost(), c.host())
	}
	request.Mode, request.Permits = modeOf(m.GetMode(), m.GetPermits(), m.GetTotalPermits())
	for _, l := range request.GetAdditionalLocks() {
		l.Mode, l.Permits = modeOf(l.GetMode(), l.GetPermits(), l.GetTotalPermits())
	}
	return request, nil
}

// label returns the client's display name, in the form "program at host".
func (c *call) label(program string) string {
	return truncate(program, engine.MaxLabelBytes/2) + " at " + c.host()
}

// host returns the caller's address without the port.
func (c *call) host() string {
	return c.conn.address[:max(0, strings.LastIndexByte(c.conn.address, ':'))]
}

func truncate(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "")
}

// modeOf fills in the default mode and number of permits. of is the semaphore's total, or 0 for a plain lock.
func modeOf(mode lockstepv1.Mode, permits, of uint32) (lockstepv1.Mode, uint32) {
	if of > 0 {
		return cmp.Or(mode, lockstepv1.Mode_MODE_PERMIT), cmp.Or(permits, 1)
	}
	return cmp.Or(mode, lockstepv1.Mode_MODE_EXCLUSIVE), permits
}

// parseTTL validates a TTL and converts it to a duration. It returns 0 if the TTL is unset.
func parseTTL(ttlMs *uint32) (time.Duration, error) {
	if ttlMs == nil {
		return 0, nil
	}
	hold := time.Duration(*ttlMs) * time.Millisecond
	if hold < engine.MinHold || hold > engine.MaxHold {
		return 0, invalid("invalid ttlMs %d: must be between 1 and %d", *ttlMs, engine.MaxHold.Milliseconds())
	}
	return hold, nil
}

// idempotencyKey derives 16 bytes from the Idempotency-Key header and the principal. It returns nil if the header is missing.
func (c *call) idempotencyKey() ([]byte, error) {
	keys := c.header[headerKey]
	if len(keys) == 0 {
		return nil, nil
	}
	if len(keys[0]) < minKey {
		return nil, invalid("%s header is too short (%d bytes): use at least %d random bytes", headerKey, len(keys[0]), minKey)
	}
	sum := sha256.Sum256([]byte(c.peer.Principal + "\x00" + keys[0]))
	return sum[:minKey], nil
}

// claim retries a request until the lease is granted. The retries keep the lease queued, so the engine withdraws
// it if the client or this node fails. waited is the log time between the first and last responses. If poll is
// set, the client is responsible for retrying, and the returned lease may still be waiting.
func (c *call) claim(
	ctx context.Context, request *lockstepv1.AcquireLease, poll bool,
) (lease *lockstepv1.Leased, waited time.Duration, err error) {
	var first *lockstepv1.Leased
	for {
		response, err := c.ask(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcquireLease{AcquireLease: request}})
		if first != nil && codeOf(err) == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED && c.sleep(ctx, quotaBackoff) {
			continue // keep the lease queued even though other requests have used up the quota
		}
		if err != nil {
			return nil, 0, err
		}
		lease = response.GetLeased()
		first = cmp.Or(first, lease)
		if lease.GetWaiter() == 0 || poll {
			return lease, time.Duration(lease.GetTimeNs() - first.GetTimeNs()), nil
		}
		c.lasts = true
		if _, err := c.ask(ctx, frameOf(&lockstepv1.AwaitLease{Secret: request.GetSecret()})); err != nil {
			return nil, 0, err
		}
	}
}

// withdraw makes one attempt to release the lease after a failed request. The client cannot do this
// because it never received the generated secret.
func (c *call) withdraw(ctx context.Context, secret []byte, failed error) {
	if code := codeOf(failed); reasonOf(failed) != 0 || code != 0 && code != lockstepv1.Code_CODE_UNKNOWN_OUTCOME {
		return // the request definitely failed, so there is nothing to release
	}
	c.cleanUp(ctx, frameOf(&lockstepv1.ReleaseLease{Secret: secret}))
}

// cleanUp sends a frame once, even if the client is gone.
func (c *call) cleanUp(ctx context.Context, f *lockstepv1.ClientFrame) {
	dedicated, err := c.conn.admit(c.peer) // the connection may be closed
	if err != nil {
		return
	}
	defer dedicated.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = handle(ctx, dedicated, f)
}

// validFor returns how long the client may use the lease, measured from when it sent the request, or
// nil if the lease does not expire. This is safe because the cluster processed the request after it
// was sent, and from that point the lease lasts for the wait time plus the remaining TTL.
func validFor(lease *lockstepv1.Leased, waited time.Duration) *uint32 {
	if lease.GetHoldRemainingNs() == 0 {
		return nil
	}
	return milliseconds(logtime.MinElapsed(waited + time.Duration(lease.GetHoldRemainingNs())))
}

func milliseconds(d time.Duration) *uint32 { return new(uint32(min(d.Milliseconds(), math.MaxUint32))) }

func additionalLocks(lease *lockstepv1.Leased) (locks []*lockstepv1.LeasedLock) {
	for _, g := range lease.GetAdditionalGrants() {
		locks = append(locks, &lockstepv1.LeasedLock{Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor())})
	}
	return locks
}

// parseAdopter hashes the adopter string to a nonzero ID. It returns 0 for an empty string.
func parseAdopter(adopter string) (uint64, error) {
	if adopter == "" {
		return 0, nil
	}
	if len(adopter) < minKey {
		return 0, invalid("adopter is too short (%d bytes): use at least %d random bytes", len(adopter), minKey)
	}
	sum := sha256.Sum256([]byte(adopter))
	return max(binary.BigEndian.Uint64(sum[:]), 1), nil
}

// adopt implements LeaseService.Adopt.
func (c *call) adopt(ctx context.Context, m *lockstepv1.LeaseServiceAdoptRequest) (*lockstepv1.LeaseServiceAdoptResponse, error) {
	if m.GetAdopter() == "" {
		return nil, invalid("adopter is missing: generate a random string of at least %d bytes and reuse it for retries", minKey)
	}
	r, err := c.extend(ctx, &lockstepv1.LeaseServiceExtendRequest{Secret: m.GetSecret(), TtlMs: m.TtlMs, Adopter: m.GetAdopter()})
	if err != nil {
		return nil, err
	}
	return &lockstepv1.LeaseServiceAdoptResponse{
		Path: r.GetPath(), Token: r.GetToken(), Floor: r.Floor, ValidForMs: r.ValidForMs,
		AdditionalGrants: r.GetAdditionalGrants(), Lease: r.GetLease(),
	}, nil
}

// extend implements LeaseService.Extend.
func (c *call) extend(ctx context.Context, m *lockstepv1.LeaseServiceExtendRequest) (*lockstepv1.LeaseServiceExtendResponse, error) {
	key, keyErr := c.idempotencyKey()
	hold, ttlErr := parseTTL(m.TtlMs)
	adopter, adopterErr := parseAdopter(m.GetAdopter())
	if err := cmp.Or(keyErr, ttlErr, adopterErr); err != nil {
		return nil, err
	}
	request := &lockstepv1.ExtendLease{
		Secret: []byte(m.GetSecret()), Path: m.GetPath(), Token: m.GetToken(), HoldNs: int64(hold), Adopter: adopter,
	}
	if key != nil {
		request.Nonce = binary.BigEndian.Uint64(key) | 1
	}
	response, err := c.ask(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ExtendLease{ExtendLease: request}})
	if err != nil {
		return nil, retryableLimit(err)
	}
	lease, g := response.GetLeased(), response.GetLeased().GetGrant()
	return &lockstepv1.LeaseServiceExtendResponse{
		Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor()),
		ValidForMs: validFor(lease, 0 /* waited */), AdditionalGrants: additionalLocks(lease), Lease: lease.GetSession(),
	}, nil
}

// release implements LeaseService.Release.
func (c *call) release(ctx context.Context, m *lockstepv1.LeaseServiceReleaseRequest) (*lockstepv1.LeaseServiceReleaseResponse, error) {
	adopter, err := parseAdopter(m.GetAdopter())
	if err != nil {
		return nil, err
	}
	request := &lockstepv1.ReleaseLease{Secret: []byte(m.GetSecret()), Path: m.GetPath(), Token: m.GetToken(), Adopter: adopter}
	_, err = c.ask(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: request}})
	return new(lockstepv1.LeaseServiceReleaseResponse), retryableLimit(err)
}

// retryableLimit converts a resource-exhausted rejection into a retryable problem. The engine does not
// record these rejections for extend and release requests, so a retry can succeed.
func retryableLimit(err error) error {
	if reasonOf(err) != lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED {
		return err
	}
	return &serve.ProblemError{Problem: &lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: err.Error(), RetryAfterNs: int64(serve.MinRetryInterval),
	}}
}
