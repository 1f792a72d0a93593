package fairshare

import (
	"maps"
	"sync/atomic"
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// requestBytesPerSecond limits the bandwidth of a non-operator's large requests, in bytes per second, so
	// that they do not delay other traffic. Only ACL updates are legitimately large.
	requestBytesPerSecond = 1 << 20
	// A node spends at most 1/cpuShareDivisor of a CPU on one principal's large responses.
	cpuShareDivisor = 20
	// cpuTimeBurst is the CPU time that an idle principal may use without waiting.
	cpuTimeBurst = 200 * time.Millisecond
	// minChargedCPUTime is the threshold below which CPU time is not charged.
	minChargedCPUTime = 100 * time.Microsecond
	// MaxChargedCPUTime caps a single charge, in case the process was suspended during the measurement.
	// Longer work must be split up.
	MaxChargedCPUTime = 100 * time.Millisecond
	// maxCPUTimeEstimate caps the estimated cost of a response at enough for one page of list results. History
	// searches can take much longer, and would otherwise inflate the estimate for later reads.
	maxCPUTimeEstimate = 2 * time.Millisecond
)

var (
	// requestBytesRateLimit is the rate limit for incoming data, in bytes.
	requestBytesRateLimit = ratelimit.Limit{PerSecond: requestBytesPerSecond, Burst: requestBytesPerSecond}
	// overheadBytesRateLimit is the rate limit for protocol overhead, in bytes. Traffic at this rate uses a few
	// percent of a CPU core.
	overheadBytesRateLimit = ratelimit.Limit{PerSecond: 2 << 20, Burst: 8 << 20}
	// cpuTimeRateLimit is the rate limit for CPU time, in seconds.
	cpuTimeRateLimit = ratelimit.Limit{PerSecond: 1.0 / cpuShareDivisor, Burst: cpuTimeBurst.Seconds()}
)

// limiterPruneThreshold is the table size at which rate limit state is discarded for principals that are
// disconnected and within their limits.
const limiterPruneThreshold = 1024

// principalLimiters holds a principal's token buckets, which persist across connections.
type principalLimiters struct {
	requestBytes, overheadBytes, reservedCPUTime ratelimit.TokenBucket
	// measuredCPUTime is charged the measured CPU time only, whereas reservedCPUTime is also charged
	// estimates.
	measuredCPUTime ratelimit.TokenBucket
	// cpuTimeEstimate is the estimated cost of a large response, in nanoseconds. It decays slowly.
	cpuTimeEstimate atomic.Int64
}

func (l *principalLimiters) isOverdrawn() bool {
	return l.requestBytes.IsOverdrawn() || l.overheadBytes.IsOverdrawn() || l.measuredCPUTime.IsOverdrawn()
}

// getOrCreateLimitersLocked returns a principal's token buckets, creating them if necessary. t.mu must be held.
func (t *UsageTable) getOrCreateLimitersLocked(principal string) *principalLimiters {
	s := t.rateLimiters[principal]
	if s == nil {
		if len(t.rateLimiters) >= limiterPruneThreshold {
			maps.DeleteFunc(t.rateLimiters, func(principal string, s *principalLimiters) bool {
				return t.accounts[principal] == nil && !s.isOverdrawn()
			})
		}
		s = new(principalLimiters)
		t.rateLimiters[principal] = s
	}
	return s
}

// ChargeRequestBytes returns how long to wait before the node reads n more bytes of a large request.
func (a *Account) ChargeRequestBytes(n int, now time.Time) (wait time.Duration) {
	if a.table.isOperator(a.principal) {
		return 0
	}
	return a.requestBytes.Take(requestBytesRateLimit, float64(n), now)
}

// ChargeOverheadBytes charges n bytes of input that are not part of a request, and returns how long to wait.
func (a *Account) ChargeOverheadBytes(n int, now time.Time) (wait time.Duration) {
	return a.overheadBytes.Take(overheadBytesRateLimit, float64(n), now)
}

// ReserveCPUTime charges the estimated cost of a large response and returns how long to wait before
// building it. Call SettleCPUTime afterward to correct the estimate.
func (a *Account) ReserveCPUTime(now time.Time) (wait, reserved time.Duration) {
	reserved = time.Duration(a.cpuTimeEstimate.Load())
	return a.reservedCPUTime.Take(cpuTimeRateLimit, reserved.Seconds(), now), reserved
}

// SettleCPUTime replaces the ReserveCPUTime estimate with the actual time, which is 0 if no response was built.
func (a *Account) SettleCPUTime(took, reserved time.Duration, now time.Time) {
	if took <= minChargedCPUTime {
		took = 0
	}
	took = min(took, MaxChargedCPUTime)
	estimate := a.cpuTimeEstimate.Load()
	a.cpuTimeEstimate.Store(max(int64(min(took, maxCPUTimeEstimate)), estimate-estimate/8))
	a.reservedCPUTime.Take(cpuTimeRateLimit, (took - reserved).Seconds(), now)
	a.measuredCPUTime.Take(cpuTimeRateLimit, took.Seconds(), now)
}

// CPUDebtDelay returns the extra delay owed because earlier responses cost more than estimated. Without it, a
// principal could lower the estimate with cheap requests and then queue thousands of expensive ones.
func (a *Account) CPUDebtDelay(now time.Time) (wait time.Duration) {
	return a.measuredCPUTime.Take(cpuTimeRateLimit, 0, now)
}
