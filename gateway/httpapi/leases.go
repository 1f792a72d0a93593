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
	defaultLeaseTTL      = 30 * time.Second
	idempotencyKeyHeader = "Idempotency-Key"
	// minIdempotencyKeyBytes is the minimum length of an idempotency key or adopter ID. Shorter
	// values could collide.
	minIdempotencyKeyBytes = 16
	// quotaBackoff is how long a waiting lease pauses when its principal is over its request quota.
	quotaBackoff = 250 * time.Millisecond
)

func (c *apiCall) acquireLease(ctx context.Context, m *lockstepv1.LeaseServiceAcquireRequest) (*lockstepv1.LeaseServiceAcquireResponse,
	error,
) {
	request, err := c.buildLeaseRequest(m)
	if err != nil {
		return nil, err
	}
	generated := len(request.GetSecret()) == 0
	if generated && m.GetPoll() {
		return nil, invalidf("poll requires a secret to identify the request: add `secret`")
	}
	if generated {
		request.Secret = []byte(rand.Text())
	}
	lease, waited, err := c.awaitLeaseGrant(ctx, request, m.GetPoll())
	if err != nil {
		if generated {
			c.releaseAbandonedLease(ctx, request.GetSecret(), err)
		}
		return nil, err
	}
	if lease.GetWaiter() != 0 {
		return &lockstepv1.LeaseServiceAcquireResponse{Secret: string(request.GetSecret()), Lease: lease.GetSession(), Queued: true}, nil
	}
	g := lease.GetGrant()
	return &lockstepv1.LeaseServiceAcquireResponse{
		Secret: string(request.GetSecret()), Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor()),
		ValidForMs: leaseValidityMs(lease, waited), WaitedMs: toMillis(waited), AdditionalGrants: additionalLocks(lease),
		Lease: lease.GetSession(),
	}, nil
}

// buildLeaseRequest validates a request and fills in the defaults. The secret stays empty if the
// client sent neither a secret nor an idempotency key.
func (c *apiCall) buildLeaseRequest(m *lockstepv1.LeaseServiceAcquireRequest) (*lockstepv1.AcquireLease, error) {
	key, keyErr := c.idempotencyKey()
	hold, ttlErr := parseTTL(m.TtlMs)
	switch err := cmp.Or(keyErr, ttlErr); {
	case err != nil:
		return nil, err
	case m.GetUntilReleased() && hold != 0:
		return nil, invalidf("ttlMs and untilReleased are mutually exclusive")
	case m.GetPermits() > 0 && m.GetTotalPermits() == 0:
		return nil, invalidf("permits requires the semaphore size: add `totalPermits`")
	case m.GetWaitMs() < -1:
		return nil, newOutOfRangeError("waitMs", m.GetWaitMs())
	case !m.GetUntilReleased():
		hold = cmp.Or(hold, defaultLeaseTTL)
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
		request.Label = c.clientLabel(cmp.Or(c.header.Get("User-Agent"), "HTTP"))
		request.Host = cmp.Or(m.GetHost(), c.clientHost())
	}
	request.Mode, request.Permits = defaultModeAndPermits(m.GetMode(), m.GetPermits(), m.GetTotalPermits())
	for _, l := range request.GetAdditionalLocks() {
		l.Mode, l.Permits = defaultModeAndPermits(l.GetMode(), l.GetPermits(), l.GetTotalPermits())
	}
	return request, nil
}

// clientLabel returns the client's display name, in the form "program at host".
func (c *apiCall) clientLabel(program string) string {
	return truncateUTF8(program, engine.MaxLabelBytes/2) + " at " + c.clientHost()
}

func (c *apiCall) clientHost() string {
	return c.conn.remoteAddr[:max(0, strings.LastIndexByte(c.conn.remoteAddr, ':'))]
}

func truncateUTF8(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "")
}

// defaultModeAndPermits fills in the default mode and number of permits. totalPermits is 0 for a plain
// lock.
func defaultModeAndPermits(mode lockstepv1.Mode, permits, totalPermits uint32) (lockstepv1.Mode, uint32) {
	if totalPermits > 0 {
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
		return 0, newOutOfRangeError("ttlMs", *ttlMs)
	}
	return hold, nil
}

// idempotencyKey derives 16 bytes from the Idempotency-Key header and the principal. It returns nil if the header is missing.
func (c *apiCall) idempotencyKey() ([]byte, error) {
	keys := c.header[idempotencyKeyHeader]
	if len(keys) == 0 {
		return nil, nil
	}
	if len(keys[0]) < minIdempotencyKeyBytes {
		return nil, invalidf("%s header is too short (%d bytes): use at least %d random bytes",
			idempotencyKeyHeader, len(keys[0]), minIdempotencyKeyBytes)
	}
	sum := sha256.Sum256([]byte(c.peer.Principal + "\x00" + keys[0]))
	return sum[:minIdempotencyKeyBytes], nil
}

// awaitLeaseGrant retries a request until the lease is granted. The retries keep the lease queued,
// so the engine withdraws it if the client or this node fails. waited is the log time between the
// first and last responses. If poll is set, the client is responsible for retrying, and the
// returned lease may still be waiting.
func (c *apiCall) awaitLeaseGrant(
	ctx context.Context, request *lockstepv1.AcquireLease, poll bool,
) (lease *lockstepv1.Leased, waited time.Duration, err error) {
	var first *lockstepv1.Leased
	for {
		response, err := c.send(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcquireLease{AcquireLease: request}})
		if first != nil && problemCodeOf(err) == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED && c.sleep(ctx, quotaBackoff) {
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
		c.isLongRunning = true
		if _, err := c.send(ctx, newClientFrame(&lockstepv1.AwaitLease{Secret: request.GetSecret()})); err != nil {
			return nil, 0, err
		}
	}
}

// releaseAbandonedLease makes one attempt to release the lease after a failed request. The client cannot do this
// because it never received the generated secret.
func (c *apiCall) releaseAbandonedLease(ctx context.Context, secret []byte, failed error) {
	if code := problemCodeOf(failed); rejectionReason(failed) != 0 || code != 0 && code != lockstepv1.Code_CODE_UNKNOWN_OUTCOME {
		return // the request definitely failed, so there is nothing to release
	}
	c.sendBestEffort(ctx, newClientFrame(&lockstepv1.ReleaseLease{Secret: secret}))
}

// sendBestEffort sends a frame once, even if the client is gone.
func (c *apiCall) sendBestEffort(ctx context.Context, f *lockstepv1.ClientFrame) {
	dedicated, err := c.conn.admitCaller(c.peer) // the connection may be closed
	if err != nil {
		return
	}
	defer dedicated.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = handleFrame(ctx, dedicated, f)
}

// leaseValidityMs returns how long the client may use the lease, measured from when it sent the request, or
// nil if the lease does not expire. This is safe because the cluster processed the request after it
// was sent, and from that point the lease lasts for the wait time plus the remaining TTL.
func leaseValidityMs(lease *lockstepv1.Leased, waited time.Duration) *uint32 {
	if lease.GetHoldRemainingNs() == 0 {
		return nil
	}
	return toMillis(logtime.MinElapsed(waited + time.Duration(lease.GetHoldRemainingNs())))
}

func toMillis(d time.Duration) *uint32 { return new(uint32(min(d.Milliseconds(), math.MaxUint32))) }

func additionalLocks(lease *lockstepv1.Leased) (locks []*lockstepv1.LeasedLock) {
	for _, g := range lease.GetAdditionalGrants() {
		locks = append(locks, &lockstepv1.LeasedLock{Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor())})
	}
	return locks
}

// hashAdopterID hashes the adopter string to a nonzero ID. It returns 0 for an empty string.
func hashAdopterID(adopter string) (uint64, error) {
	if adopter == "" {
		return 0, nil
	}
	if len(adopter) < minIdempotencyKeyBytes {
		return 0, invalidf("adopter is too short (%d bytes): use at least %d random bytes", len(adopter), minIdempotencyKeyBytes)
	}
	sum := sha256.Sum256([]byte(adopter))
	return max(binary.BigEndian.Uint64(sum[:]), 1), nil
}

func (c *apiCall) adoptLease(ctx context.Context, m *lockstepv1.LeaseServiceAdoptRequest) (*lockstepv1.LeaseServiceAdoptResponse, error) {
	if m.GetAdopter() == "" {
		return nil, invalidf("adopter is missing: generate a random string of at least %d bytes and reuse it for retries", minIdempotencyKeyBytes)
	}
	r, err := c.extendLease(ctx, &lockstepv1.LeaseServiceExtendRequest{Secret: m.GetSecret(), TtlMs: m.TtlMs, Adopter: m.GetAdopter()})
	if err != nil {
		return nil, err
	}
	return &lockstepv1.LeaseServiceAdoptResponse{
		Path: r.GetPath(), Token: r.GetToken(), Floor: r.Floor, ValidForMs: r.ValidForMs,
		AdditionalGrants: r.GetAdditionalGrants(), Lease: r.GetLease(),
	}, nil
}

func (c *apiCall) extendLease(ctx context.Context, m *lockstepv1.LeaseServiceExtendRequest) (*lockstepv1.LeaseServiceExtendResponse,
	error,
) {
	key, keyErr := c.idempotencyKey()
	hold, ttlErr := parseTTL(m.TtlMs)
	adopter, adopterErr := hashAdopterID(m.GetAdopter())
	if err := cmp.Or(keyErr, ttlErr, adopterErr); err != nil {
		return nil, err
	}
	request := &lockstepv1.ExtendLease{
		Secret: []byte(m.GetSecret()), Path: m.GetPath(), Token: m.GetToken(), HoldNs: int64(hold), Adopter: adopter,
	}
	if key != nil {
		request.Nonce = binary.BigEndian.Uint64(key) | 1
	}
	response, err := c.send(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ExtendLease{ExtendLease: request}})
	if err != nil {
		return nil, makeLimitErrorRetryable(err)
	}
	lease, g := response.GetLeased(), response.GetLeased().GetGrant()
	return &lockstepv1.LeaseServiceExtendResponse{
		Path: g.GetPath(), Token: g.GetToken(), Floor: new(g.GetFloor()),
		ValidForMs: leaseValidityMs(lease, 0 /* waited */), AdditionalGrants: additionalLocks(lease), Lease: lease.GetSession(),
	}, nil
}

func (c *apiCall) releaseLease(ctx context.Context, m *lockstepv1.LeaseServiceReleaseRequest) (*lockstepv1.LeaseServiceReleaseResponse,
	error,
) {
	adopter, err := hashAdopterID(m.GetAdopter())
	if err != nil {
		return nil, err
	}
	request := &lockstepv1.ReleaseLease{Secret: []byte(m.GetSecret()), Path: m.GetPath(), Token: m.GetToken(), Adopter: adopter}
	_, err = c.send(ctx, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: request}})
	return new(lockstepv1.LeaseServiceReleaseResponse), makeLimitErrorRetryable(err)
}

// makeLimitErrorRetryable converts a resource-exhausted rejection into a retryable problem. The engine does not
// record these rejections for extend and release requests, so a retry can succeed.
func makeLimitErrorRetryable(err error) error {
	if rejectionReason(err) != lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED {
		return err
	}
	return &serve.ProblemError{Problem: &lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: err.Error(), RetryAfterNs: int64(serve.MinRetryInterval),
	}}
}
