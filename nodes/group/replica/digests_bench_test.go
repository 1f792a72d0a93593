package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// BenchmarkDigests measures how long a digest blocks Apply for various state sizes. Digests are
// computed twice every five seconds, over at most 4,096 changed records. ns/op includes making the
// changes, and ns/digest does not.
func BenchmarkDigests(b *testing.B) {
	for _, leases := range []int{2000, 20_000, 200_000} {
		r, _ := newReplica(b)
		apply := func(c engine.Command) {
			index := r.AppliedIndex() + 1
			entry := replica.AppendEntry(nil, 1, engine.Batch{Time: engine.LogTime(index), Commands: []engine.Command{c}})
			result := r.Apply(index, 1, entry).(*replica.AppliedEntry).Outcome.Results[0]
			require.IsType(b, &engine.Leased{}, result, "%v", result)
		}
		secret := func(i int) [32]byte { return [32]byte{1, byte(i), byte(i >> 8), byte(i >> 16)} }
		for i := range leases {
			apply(&engine.AcquireLease{SecretHash: secret(i), Principal: "p", Path: fmt.Sprint("/a/", i), Mode: engine.Exclusive, Hold: time.Hour})
		}
		r.Digests()
		for _, changed := range []int{0, 100, 2000} { // a lease has two records
			b.Run(fmt.Sprintf("leases=%d/changed=%d", leases, changed), func(b *testing.B) {
				var spent time.Duration
				for b.Loop() {
					for i := range changed {
						apply(&engine.ExtendLease{SecretHash: secret(i), Principal: "p", Hold: time.Hour})
					}
					began := b.Elapsed()
					r.Digests()
					spent += b.Elapsed() - began
				}
				b.ReportMetric(float64(spent)/float64(b.N), "ns/digest")
			})
		}
	}
}
