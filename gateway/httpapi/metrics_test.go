package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRequestMetricsRecordOutcomeOnce(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		b.meter.TakeCounts()
		node := b.Followers()[0]
		a := b.newClient("a", node)
		counts := func(r testResponse, keys ...string) {
			t.Helper()
			clock.Sleep(2 * time.Second)
			want := map[string]int{}
			for _, key := range keys {
				want[key]++
			}
			assert.Equal(t, want, b.meter.TakeCounts(), r.body)
		}
		counts(a.post("Lease/Acquire", `{"path":"/open/a"}`), "http ok")
		counts(a.post("Lease/Acquire", `{"path":"/open/a"}`), "http rejected")
		counts(a.withTimeout(time.Second).post("Lease/Acquire", `{"path":"/open/a","waitMs":-1}`), "http cancelled untimed")
		counts(a.post("Lease/Acquire", `{"path":"/open/a","waitMs":-1}`), "http ok untimed")
		counts(a.post("Lease/Acquire", `{"path":"/closed"}`), "http denied")
		counts(a.post("Lease/Acquire", `{`), "http invalid")
		for _, media := range []string{"application/grpc", "application/grpc-web"} {
			counts(b.newClient("a", node).withHTTP2().withHeader("Content-Type", media).post("Lease/Acquire", "\x00\x00\x00\x00\x00"),
				"http invalid")
		}
		counts(a.send("LOCK", "/open/state", strings.NewReader(`{"ID":"1"}`)), "terraform ok")
		counts(a.send("LOCK", "/open/state", strings.NewReader(`{"ID":"2"}`)), "terraform rejected")
		counts(a.withHeader("Authorization", "Bearer wrong").post("Lease/Acquire", `{}`), "http denied untimed", "http login")
		b.Isolate(node)
		counts(a.post("Lease/Acquire", `{"path":"/open/b"}`), "http failed")
	})
}
