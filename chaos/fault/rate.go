package fault

import "lockstep/chaos/planfield"

// Rate is how much faster than true time a clock runs, in millionths; it is negative for a slow
// clock. The allowed deviation of 1 % is 10,000.
type Rate int64

const (
	// Bound is the largest allowed deviation of a clock's rate from true time (r in the
	// specification).
	Bound Rate = 10_000
	// maxRate bounds the clock rates: at most 50 % faster or slower than true time.
	maxRate Rate = 500_000
)

// String returns the rate in percent, with its sign.
func (r Rate) String() string {
	if r >= 0 {
		return "+" + planfield.Percent(int64(r))
	}
	return planfield.Percent(int64(r))
}

// RateField is the field of a clock's rate.
func RateField(at *Rate, fallback Rate) planfield.Field {
	return planfield.Number[Rate]{
		At: at, Min: -maxRate, Max: maxRate, Default: fallback, Low: -Bound, High: Bound,
		Format: Rate.String, Parse: parseRate, Expected: "a rate such as +1% or -0.25%",
	}.Named("rate")
}

// parseRate is the inverse of String. The plus sign is optional.
func parseRate(s string) (Rate, error) {
	n, err := planfield.ParsePercent(s)
	return Rate(n), err
}
