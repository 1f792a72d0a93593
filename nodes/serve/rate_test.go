package serve

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRateTracksLoad(t *testing.T) {
	var r movingRate
	now := time.Unix(1000, 0)
	assert.Zero(t, r.valueAt(now))
	for range 6000 { // 50 a second for two minutes
		now = now.Add(20 * time.Millisecond)
		r.add(rateIncrementPerEvent, now)
	}
	assert.InDelta(t, 50, r.valueAt(now), 1)
	assert.Less(t, r.valueAt(now.Add(time.Minute)), 0.2)
}

// A host is identified as the busiest even if it uses many short connections.
func TestBusiestHostIsIdentified(t *testing.T) {
	now := time.Unix(1000, 0)
	for busy, want := range map[int]string{3: "10.0.0.9", 0: ""} {
		var n principalLoad
		for i := range 900 {
			now = now.Add(10 * time.Millisecond)
			n.add(rateIncrementPerEvent, fmt.Sprintf("10.0.0.%d:%d", i%30+10, 40000+i), now)
			for range busy {
				n.add(rateIncrementPerEvent, fmt.Sprintf("10.0.0.9:%d", 50000+i), now)
			}
		}
		assert.Equal(t, want, n.busiestHost(now))
	}
}
