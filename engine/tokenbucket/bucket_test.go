package tokenbucket_test

import (
	"math/big"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine"
	"lockstep/engine/tokenbucket"
)

func TestProp_BucketMatchesRationalArithmetic(t *testing.T) {
	ratio := func(n uint64, d time.Duration) *big.Rat { return big.NewRat(int64(n), int64(d)) }
	exact := func(b tokenbucket.Bucket) *big.Rat {
		return new(big.Rat).Add(ratio(b.Used, 1), ratio(b.Fraction, b.Period))
	}
	rates := rapid.Uint64Range(1, engine.MaxRate)
	nanoseconds := rapid.Int64Range(int64(engine.MinPeriod), int64(engine.MaxPeriod))
	periods := rapid.Map(nanoseconds, func(n int64) time.Duration { return time.Duration(n) })
	rapid.Check(t, func(t *rapid.T) {
		b := tokenbucket.Bucket{Rate: rates.Draw(t, "rate"), Period: periods.Draw(t, "period"), Used: rates.Draw(t, "used") - 1}
		b.Fraction = rapid.Uint64Range(0, uint64(b.Period)-1).Draw(t, "fraction")

		elapsed := rapid.Uint64Range(0, uint64(engine.MaxLogTime)).Draw(t, "elapsed")
		want := new(big.Rat).Sub(exact(b), new(big.Rat).Mul(ratio(b.Rate, b.Period), ratio(elapsed, 1)))
		if want.Sign() < 0 {
			want.SetInt64(0)
		}
		require.Zero(t, want.Cmp(exact(b.AfterRefill(time.Duration(elapsed)))))

		burst := rates.Draw(t, "burst")
		cost := rapid.Uint64Range(1, burst).Draw(t, "cost")
		if wait := b.WaitTime(cost, burst); wait > 0 && wait <= engine.MaxPeriod {
			require.LessOrEqual(t, b.AfterRefill(wait).PermitsInUse()+cost, burst, "the wait suffices")
			require.Greater(t, b.AfterRefill(wait-1).PermitsInUse()+cost, burst, "no shorter wait does")
		}

		changed := b.WithRate(rates.Draw(t, "new rate"), periods.Draw(t, "new period"))
		added := new(big.Rat).Sub(exact(changed), exact(b))
		require.True(t, added.Sign() >= 0 && added.Cmp(ratio(1, changed.Period)) < 0, "rounding added %v", added)
		require.LessOrEqual(t, changed.Used, engine.MaxRate)
		require.Less(t, changed.Fraction, uint64(changed.Period))
		require.Equal(t, ratio(b.Rate, b.Period).Cmp(ratio(changed.Rate, changed.Period)) < 0, b.IsSlowerThan(changed.Rate, changed.Period))
	})
}
