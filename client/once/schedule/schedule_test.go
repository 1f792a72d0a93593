package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/once/schedule"
)

var newYear = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func TestBadSchedules(t *testing.T) {
	for _, c := range []struct {
		expression, zone string
		want             error
		says             string
	}{
		{"", "UTC", schedule.ErrSyntax, ""},
		{"61 * * * *", "UTC", schedule.ErrSyntax, ""},
		{", * * * *", "UTC", schedule.ErrSyntax, "no value"},
		{"@every 1h", "UTC", schedule.ErrSyntax, "interval"},
		{"CRON_TZ=Asia/Tokyo 0 2 * * *", "UTC", schedule.ErrSyntax, "zone"},
		{"@daily", "Local", schedule.ErrZone, ""},
		{"@daily", "Mars", schedule.ErrZone, ""},
		{"0 0 30 2 *", "UTC", schedule.ErrNever, ""},
		{"0 0 31 4 *", "Europe/Berlin", schedule.ErrNever, ""},
		{"0 2 * * *", "Europe/Berlin", schedule.ErrAmbiguous, "02:00 on 28 March 2027 does not exist"},
		{"30 1 * * *", "America/New_York", schedule.ErrAmbiguous, "01:30 on 7 November 2027 occurs twice"},
		{"30 1 1 * *", "America/New_York", schedule.ErrAmbiguous, "1 November 2037"},
		{"@daily", "America/Santiago", schedule.ErrAmbiguous, "does not exist"},
	} {
		_, err := schedule.Parse(c.expression, c.zone, newYear)
		assert.ErrorIs(t, err, c.want, c.expression)
		assert.ErrorContains(t, err, c.says)
	}
}

// A year has both changes of daylight saving time.
func TestHostsAgreeOnEachTickOfAYear(t *testing.T) {
	for _, zone := range []string{"UTC", "Europe/Berlin", "America/New_York"} {
		for expression, want := range map[string]int{"0 3 * * *": 365, "30 * * * *": 365 * 24, "30 2 * * MON": 52, "0 12 13 * FRI": 64} {
			s, err := schedule.Parse(expression, zone, newYear)
			require.NoError(t, err)
			ids := map[string]bool{}
			for at := s.Next(newYear); at.Year() == 2027; at = s.Next(at) {
				next := s.Next(at)
				skew := next.Sub(at)/2 - time.Millisecond
				require.Equal(t, at, s.Nearest(at))
				require.Equal(t, at, s.Nearest(at.Add(skew)))
				require.Equal(t, next, s.Nearest(next.Add(-skew)))
				ids[schedule.ID(at)] = true
			}
			assert.Equal(t, want, len(ids), "%s in %s", expression, zone)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"0 0 29 2 *", "*/5 * * * * *", "@weekly", "1-5,7 4 * JAN 7"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, expression string) {
		if s, err := schedule.Parse(expression, "Europe/Berlin", newYear); err == nil {
			at := s.Nearest(newYear)
			require.Equal(t, at, s.Next(at.Add(-time.Second)))
		}
	})
}
