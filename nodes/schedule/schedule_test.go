package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var newYear = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func TestResolve(t *testing.T) {
	const berlin, newYork, santiago, lordHowe = "Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe"
	for _, c := range []struct{ name, expression, zone, start, want, next string }{
		{"on time", "0 2 * * *", "UTC", "2027-01-05 02:00:00", "2027-01-05 02:00", "2027-01-06 02:00"},
		{"very late", "0 2 * * *", "UTC", "2027-01-06 01:58:59", "2027-01-05 02:00", "2027-01-06 02:00"},
		{"a minute early", "0 2 * * *", "UTC", "2027-01-05 01:59:00", "2027-01-05 02:00", "2027-01-06 02:00"},
		{"a tenth early", "* * * * *", "UTC", "2027-01-05 01:59:54", "2027-01-05 02:00", "2027-01-05 02:01"},
		{"over a tenth early", "* * * * *", "UTC", "2027-01-05 01:59:53", "2027-01-05 01:59", "2027-01-05 02:00"},
		{"Sunday as 7", "0 0 * * 7", "UTC", "2027-01-05 00:00:00", "2027-01-03 00:00", "2027-01-10 00:00"},
		{"a step that misses 7", "0 */24 * * 2-7/2", "UTC", "2027-01-03 12:00:00", "2027-01-02 00:00", "2027-01-05 00:00"},
		{"names and steps", "5-50/20 9 * jan,Feb MON-FRI", "UTC", "2027-01-02 00:00:00", "2027-01-01 09:45", "2027-01-04 09:05"},
		{"longest gap", "0 0 29 2 *", "UTC", "2096-02-29 00:00:00", "2096-02-29 00:00", "2104-02-29 00:00"},
		{"end of a leap year", "@daily", berlin, "2040-12-31 12:00:00", "2040-12-30 23:00", "2040-12-31 23:00"},
		{"Berlin skips", "30 2 * * *", berlin, "2027-03-28 01:30:00", "2027-03-28 01:00", "2027-03-29 00:30"},
		{"Berlin repeats", "0 2 * * *", berlin, "2027-10-31 01:00:00", "2027-10-31 00:00", "2027-11-01 01:00"},
		{"hourly in a repeated hour", "@hourly", berlin, "2027-10-31 00:00:00", "2027-10-31 00:00", "2027-10-31 01:00"},
		{"wildcard minute", "*/5 0-6 * * *", berlin, "2027-10-31 01:05:00", "2027-10-31 01:05", "2027-10-31 01:10"},
		{"wildcard hour", "0 */2 * * *", berlin, "2027-10-31 01:00:00", "2027-10-31 01:00", "2027-10-31 03:00"},
		{"daily despite a wildcard", "*/60 2 * * *", berlin, "2027-10-31 01:00:00", "2027-10-31 00:00", "2027-11-01 01:00"},
		{"New York skips", "0 2 * * *", newYork, "2026-03-08 07:00:00", "2026-03-08 07:00", "2026-03-09 06:00"},
		{"New York repeats", "30 1 * * *", newYork, "2026-11-01 06:30:00", "2026-11-01 05:30", "2026-11-02 06:30"},
		{"Santiago skips midnight", "@daily", santiago, "2026-09-06 04:00:00", "2026-09-06 04:00", "2026-09-07 03:00"},
		{"Santiago repeats", "30 23 * * *", santiago, "2026-04-05 03:30:00", "2026-04-05 02:30", "2026-04-06 03:30"},
		{"Lord Howe skips", "15 2 * * *", lordHowe, "2026-10-03 15:45:00", "2026-10-03 15:30", "2026-10-04 15:15"},
		{"Lord Howe repeats", "45 1 * * *", lordHowe, "2026-04-04 15:15:00", "2026-04-04 14:45", "2026-04-05 15:15"},
		{"Samoa skips a day", "0 12 * * *", "Pacific/Apia", "2011-12-30 11:00:00", "2011-12-30 10:00", "2011-12-30 22:00"},
		{"rules newer than many hosts have", "@daily", "America/Vancouver", "2026-12-01 12:00:00", "2026-12-01 07:00", "2026-12-02 07:00"},
	} {
		t.Run(c.name, func(t *testing.T) {
			start, err := time.Parse(time.DateTime, c.start)
			require.NoError(t, err)
			for _, now := range []time.Time{start.Add(-maxStartAheadOfClock), start, start.Add(maxStartBehindClock)} {
				run, err := ResolveJobRun(c.expression, c.zone, start, now)
				require.NoError(t, err)
				assert.Equal(t, strings.Replace(c.want, " ", "T", 1)+":00Z", run.ID)
				assert.Equal(t, c.next+":00", run.NextScheduledAt.Format(time.DateTime))
			}
		})
	}
}

// The reference is a naive cron daemon, which reads the local clock every 15 minutes for a year.
func TestResolveAgreesWithANaiveScheduler(t *testing.T) {
	const step = 15 * time.Minute
	for _, name := range []string{"Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe", "America/Nuuk"} {
		zone, err := loadZone(name)
		require.NoError(t, err)
		localTime := func(at time.Time) time.Time {
			_, offset := at.In(zone).Zone()
			return at.Add(time.Duration(offset) * time.Second)
		}
		for _, expression := range []string{"@daily", "0 2 * * *", "45 1 * * *", "30 23 * * SAT", "0 */2 * * SUN", "15 * * * SUN"} {
			c, err := parseCron(expression)
			require.NoError(t, err)
			matches := func(local time.Time) bool {
				return c.matchesDate(local) && c.hours.has(local.Hour()) && c.minutes.has(local.Minute())
			}
			handled := localTime(newYear)
			_, next := c.previousAndNextTimes(newYear, zone)
			for at := newYear.Add(step); at.Year() == newYear.Year(); at = at.Add(step) {
				due := false
				for handled.Before(localTime(at)) {
					handled = handled.Add(step)
					due = due || matches(handled)
				}
				if c.hours == allHours {
					due = matches(localTime(at))
				}
				if due || strings.Contains(expression, "*/") && matches(localTime(at)) {
					run, err := ResolveJobRun(expression, name, at, at)
					require.NoError(t, err)
					require.Equal(t, []time.Time{at, at}, []time.Time{next, run.ScheduledAt}, "%s in %s", expression, name)
					next = run.NextScheduledAt
				}
			}
		}
	}
}

func TestInvalidSchedules(t *testing.T) {
	for expression, want := range map[string]string{
		"":                      "expected 5 fields",
		"0 0 2 * * *":           "got 6",
		"60 * * * *":            "above maximum (59)",
		"+1 * * * *":            "not supported",
		", * * * *":             "not supported",
		"0 0 0 * *":             "below minimum (1)",
		"0 0 13 * FRI":          "set one of them to *",
		"0 0 */2 * 1":           "set one of them to *",
		"0 0 ? * *":             "not supported",
		"0 0 L * *":             "not supported",
		"0 0 15W * *":           "not supported",
		"0 0 * * 1#2":           "not supported",
		"H * * * *":             "not supported",
		"5/15 * * * *":          "5-59/15",
		"0 22-2 * * *":          "wrap around",
		"*/90 * * * *":          "from 1 to 60",
		"*/0 * * * *":           "positive",
		"@every 1h":             "five fields",
		"CRON_TZ=UTC 0 2 * * *": "separately",
		"0 0 30 2 *":            "never occurs",
		"0 0 31 4,6 *":          "never occurs",
		"0 0 * * sat-sun":       "wrap around",
		"*-5 * * * *":           "not supported",
		"@manual":               "five fields",
		"@reboot":               "five fields",
	} {
		_, err := ResolveJobRun(expression, "Europe/Berlin", newYear, newYear)
		assert.ErrorContains(t, err, want, expression)
	}
}

func TestInvalidZones(t *testing.T) {
	for _, zone := range []string{"Mars", "Local", "localtime", "right/UTC", "Europe", "version", ".", "../UTC", "/etc/localtime", "+01:00"} {
		_, err := ResolveJobRun("@daily", zone, newYear, newYear)
		assert.ErrorContains(t, err, "unknown time zone", zone)
	}
	_, err := ResolveJobRun("@daily", "", newYear, newYear)
	assert.ErrorContains(t, err, "requires the scheduler's time zone")
}

func TestInvalidStartTimes(t *testing.T) {
	for want, start := range map[string]time.Time{
		"requires":        {},
		"5 minutes ahead": newYear.Add(maxStartAheadOfClock + 1),
		"24 hours behind": newYear.Add(-maxStartBehindClock - 1),
	} {
		_, err := ResolveJobRun("@daily", "UTC", start, newYear)
		assert.ErrorContains(t, err, want)
	}
}

func FuzzResolve(f *testing.F) {
	for _, expression := range []string{"0 0 29 2 *", "*/5 * * * *", "@weekly", "1-5,7 2 * MAR 7"} {
		f.Add(expression, "Europe/Berlin", uint32(0))
	}
	f.Fuzz(func(t *testing.T, expression, zone string, seconds uint32) {
		start := newYear.Add(time.Duration(seconds) * time.Second)
		run, err := ResolveJobRun(expression, zone, start, start)
		if err != nil {
			return
		}
		require.LessOrEqual(t, run.ScheduledAt.Sub(start), maxEarlyStart)
		require.True(t, run.NextScheduledAt.After(start))
		punctual, err := ResolveJobRun(expression, zone, run.ScheduledAt, run.ScheduledAt)
		require.NoError(t, err)
		require.Equal(t, run, punctual)
		byID, err := NormalizeRunID(run.ID, start)
		require.NoError(t, err)
		require.Equal(t, run.ScheduledAt, byID.ScheduledAt)
	})
}

func BenchmarkResolve(b *testing.B) {
	for name, expression := range map[string]string{"dense": "* * * * *", "sparse": "* * 29 2 *", "never": "* * 30 2 *"} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_, _ = ResolveJobRun(expression, "Europe/Berlin", newYear, newYear)
			}
		})
	}
}
