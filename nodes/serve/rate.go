package serve

import (
	"math"
	"strings"
	"time"
)

// movingRateWindow is the time constant of the moving average.
const movingRateWindow = 10 * time.Second

// movingRate is an exponentially weighted moving average of events per second. Rates can be added.
// It is not safe for concurrent use.
type movingRate struct {
	perSecond float64
	updatedAt time.Time
}

// valueAt returns the rate per second.
func (r *movingRate) valueAt(now time.Time) float64 {
	if r.perSecond == 0 {
		return 0
	}
	return r.perSecond * math.Exp(-float64(now.Sub(r.updatedAt))/float64(movingRateWindow))
}

// add adds another rate. To record one event, pass rateIncrementPerEvent.
func (r *movingRate) add(perSecond float64, now time.Time) {
	r.perSecond, r.updatedAt = r.valueAt(now)+perSecond, now
}

// principalLoad tracks a principal's request rate and the host that sends the most requests. The zero value is
// ready to use.
type principalLoad struct {
	totalRate movingRate
	// busiestHostCandidate may be the busiest host, and candidateRateMargin is its margin (Boyer
	// and Moore, MJRTY: A Fast Majority Vote Algorithm).
	busiestHostCandidate string
	candidateRateMargin  movingRate
}

func (l *principalLoad) add(perSecond float64, address string, now time.Time) {
	host := address[:max(0, strings.LastIndexByte(address, ':'))] // the port differs between connections
	l.totalRate.add(perSecond, now)
	if host != l.busiestHostCandidate {
		if lead := l.candidateRateMargin.valueAt(now); lead < perSecond {
			l.busiestHostCandidate, l.candidateRateMargin = host, movingRate{perSecond - lead, now}
			return
		}
		perSecond = -perSecond
	}
	l.candidateRateMargin.add(perSecond, now)
}

// busiestHost returns a host that sends at least a fifth of the requests, or "" if none is known.
func (l *principalLoad) busiestHost(now time.Time) string {
	if l.candidateRateMargin.valueAt(now) < l.totalRate.valueAt(now)/5 {
		return ""
	}
	return l.busiestHostCandidate
}

const rateIncrementPerEvent = float64(time.Second) / float64(movingRateWindow)
