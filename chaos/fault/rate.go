package fault

import "lockstep/chaos/planfield"

// ClockRate is clock drift in parts per million, so 1% is 10,000. It is negative for a slow clock.
type ClockRate int64

const (
	// MaxDrift is the maximum clock drift that Lockstep tolerates (r in the specification).
	MaxDrift ClockRate = 10_000
	// maxInjectedDrift limits injected drift to 50% in either direction.
	maxInjectedDrift ClockRate = 500_000
)

// String returns the rate in percent, with its sign.
func (r ClockRate) String() string {
	if r >= 0 {
		return "+" + planfield.FormatPercent(int64(r))
	}
	return planfield.FormatPercent(int64(r))
}

// ClockRateField returns a plan field that holds a clock rate.
func ClockRateField(ptr *ClockRate, def ClockRate) planfield.Field {
	return planfield.NumberSpec[ClockRate]{
		Ptr: ptr, Min: -maxInjectedDrift, Max: maxInjectedDrift, Default: def, RandomMin: -MaxDrift, RandomMax: MaxDrift,
		Format: ClockRate.String, Parse: parseClockRate, FormatHint: "a rate such as +1% or -0.25%",
	}.ToField("rate")
}

// parseClockRate is the inverse of String. The plus sign is optional.
func parseClockRate(s string) (ClockRate, error) {
	n, err := planfield.ParsePercent(s)
	return ClockRate(n), err
}
