package tokenbucket

import (
	"math"
	"math/bits"
	"time"
)

// Bucket is a token bucket that refills at Rate permits per Period. It implements GCRA, but stores the number of
// permits in use instead of a timestamp, so the state remains meaningful when the rate changes or the bucket
// moves to another cluster. All arithmetic is exact, using 128-bit intermediates.
type Bucket struct {
	Rate   uint64
	Period time.Duration
	// The number of permits in use is Used + Fraction/Period. Fraction is always less than Period.
	Used, Fraction uint64
}

// PermitsInUse returns the permits in use, rounded up.
func (b Bucket) PermitsInUse() uint64 { return b.Used + min(b.Fraction, 1) }

// scaledPermitsInUse returns the permits in use, multiplied by Period.
func (b Bucket) scaledPermitsInUse() (hi, lo uint64) {
	hi, lo = bits.Mul64(b.Used, uint64(b.Period))
	lo, carry := bits.Add64(lo, b.Fraction, 0)
	return hi + carry, lo
}

// AfterRefill returns the state of the bucket after refilling for duration d.
func (b Bucket) AfterRefill(d time.Duration) Bucket {
	hi, lo := b.scaledPermitsInUse()
	refilledHi, refilledLo := bits.Mul64(b.Rate, uint64(d))
	lo, borrow := bits.Sub64(lo, refilledLo, 0)
	hi, borrow = bits.Sub64(hi, refilledHi, borrow)
	if borrow != 0 {
		return Bucket{Rate: b.Rate, Period: b.Period}
	}
	b.Used, b.Fraction = bits.Div64(hi, lo, uint64(b.Period))
	return b
}

// RefillTime returns the time until the bucket is full, rounded up.
func (b Bucket) RefillTime() time.Duration {
	hi, lo := b.scaledPermitsInUse()
	return time.Duration(divideUp(hi, lo, b.Rate))
}

// WaitTime returns how long a bucket of size burst needs to supply the given number of permits.
func (b Bucket) WaitTime(permits, burst uint64) time.Duration {
	if b.PermitsInUse()+permits <= burst {
		return 0
	}
	b.Used = b.Used + permits - burst
	return b.RefillTime()
}

// IsSlowerThan reports whether the bucket's rate is lower than the given one.
func (b Bucket) IsSlowerThan(rate uint64, period time.Duration) bool {
	hi, lo := bits.Mul64(b.Rate, uint64(period))
	otherHi, otherLo := bits.Mul64(rate, uint64(b.Period))
	return hi < otherHi || hi == otherHi && lo < otherLo
}

// WithRate returns a copy of the bucket with a new rate. The number of permits in use is preserved,
// rounded up to a multiple of 1/period.
func (b Bucket) WithRate(rate uint64, period time.Duration) Bucket {
	if b.Fraction != 0 && period != b.Period {
		hi, lo := bits.Mul64(b.Fraction, uint64(period))
		fraction := divideUp(hi, lo, uint64(b.Period))
		b.Used += fraction / uint64(period)
		b.Fraction = fraction % uint64(period)
	}
	b.Rate, b.Period = rate, period
	return b
}

// divideUp divides a 128-bit number and rounds up. The result is capped at math.MaxInt64.
func divideUp(hi, lo, by uint64) uint64 {
	if hi >= by {
		return math.MaxInt64
	}
	quotient, remainder := bits.Div64(hi, lo, by)
	if quotient >= math.MaxInt64 {
		return math.MaxInt64
	}
	return quotient + min(remainder, 1)
}
