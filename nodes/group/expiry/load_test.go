package expiry_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
	"lockstep/nodes/group/expiry"
)

func TestLoadLengthensUntilDelaysDoNoHarm(t *testing.T) {
	asked := expiry.Terms{TTL: ttl, Grace: 4 * time.Second}
	times := func(n time.Duration) expiry.Terms { return expiry.Terms{TTL: n * ttl, Grace: n * 4 * time.Second} }
	for name, c := range map[string]struct {
		maxFactor int
		delay     time.Duration
		has       expiry.Terms
		want      time.Duration // factor; 0 if the TTL does not change
	}{
		"quick":           {4, 500 * time.Millisecond, asked, 0},
		"slow":            {4, 501 * time.Millisecond, asked, 2},
		"long enough":     {4, time.Second, times(2), 0},
		"still too short": {4, 2 * time.Second, times(2), 4},
		"at the limit":    {4, time.Minute, times(4), 0},
		"odd limit":       {3, time.Minute, times(2), 3},
		"switched off":    {1, time.Minute, asked, 0},
	} {
		load := expiry.NewLoad(c.maxFactor)
		load.Took(c.delay, time.Second)
		longer, needed := load.Longer(c.has, asked, time.Second)
		assert.Equal(t, c.want > 0, needed, name)
		if needed {
			assert.Equal(t, times(c.want), longer, name)
		}
	}
	load := expiry.NewLoad(expiry.MaxLengthening)
	load.Took(time.Minute, 0)
	longest := expiry.Terms{TTL: engine.MaxTTL, Grace: time.Hour / 30}
	_, needed := load.Longer(longest, longest, 0)
	assert.False(t, needed, "no TTL is longer than the longest")
}

func TestLoadOffersTheFormerTTLWhenItHasPassedForAWhile(t *testing.T) {
	asked, has := expiry.Terms{TTL: ttl, Grace: 4 * time.Second}, expiry.Terms{TTL: 2 * ttl, Grace: 8 * time.Second}
	load := expiry.NewLoad(4)
	assert.False(t, load.Former(has, asked, expiry.LoadPeriod-1), "a new leader knows nothing of the load")
	assert.True(t, load.Former(has, asked, expiry.LoadPeriod))
	assert.False(t, load.Former(asked, asked, expiry.LoadPeriod), "it has it already")

	slow := expiry.LoadPeriod + time.Second
	load.Took(300*time.Millisecond, slow) // too short to lengthen TTLs, too long to restore them
	_, needed := load.Longer(asked, asked, slow)
	assert.False(t, needed)
	assert.False(t, load.Former(has, asked, slow+expiry.LoadPeriod))
	assert.True(t, load.Former(has, asked, slow+2*expiry.LoadPeriod))
	load.Took(250*time.Millisecond, slow+2*expiry.LoadPeriod)
	assert.True(t, load.Former(has, asked, slow+2*expiry.LoadPeriod))
}
