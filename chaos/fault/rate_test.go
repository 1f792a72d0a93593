package fault

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestClockRateRoundTrip(t *testing.T) {
	for text, r := range map[string]ClockRate{
		"+0%": 0, "+1%": 10_000, "-1%": -10_000, "+0.25%": 2500, "-0.0001%": -1, "+12.5%": 125_000,
	} {
		assert.Equal(t, text, r.String())
		parsed, err := parseClockRate(text)
		require.NoError(t, err)
		assert.Equal(t, r, parsed)
	}
	for _, bad := range []string{"", "%", "1", "+-1%", "1.%", "1.00001%", "--1%", "1e3%", "0x1%"} {
		_, err := parseClockRate(bad)
		assert.Error(t, err, bad)
	}
}
