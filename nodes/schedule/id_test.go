package schedule

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var newYearTimestampFormats = []string{
	"2027-01-01T00:00:00Z",
	"2027-01-01t00:00:00z",
	"2027-01-01T00:00:00+00:00",             // Python
	"2026-12-31 19:00:00-05:00",             // Python's str
	"2027-01-01T00:00:00.000Z",              // JavaScript
	"2027-01-01T05:45:00+0545",              // strftime
	"2027-01-01 00:00:00+00",                // PostgreSQL
	"2027-01-01 00:00:00 UTC",               // Ruby
	"2027-01-01T01:00+01:00[Europe/Berlin]", // Java
	"2027-01-01T00:00:00,000000000+00:00",   // date -Ins
	"2027-01-01T01+01:00",                   // date -Ihours
	"20270101T000000Z",
	"2027-01-01 01:00:00 +0100 CET m=+0.000012",
	"2026-12-31 21:00:00 -0300 -03",
}

func TestEquivalentTimestampsShareRunID(t *testing.T) {
	for _, id := range newYearTimestampFormats {
		run, err := NormalizeRunID(id, newYear)
		require.NoError(t, err)
		assert.Equal(t, JobRun{ID: "2027-01-01T00:00:00Z", ScheduledAt: newYear}, run, id)
	}
}

func TestFractionalSecondsDistinguishRuns(t *testing.T) {
	run, err := NormalizeRunID("2027-01-01T01:00:00.250+01:00", newYear)
	require.NoError(t, err)
	assert.Equal(t, "2027-01-01T00:00:00.25Z", run.ID)
}

func TestNonTimestampIDsAreUnchanged(t *testing.T) {
	for _, id := range []string{
		"v1", "2027-01-01", "20270101000000", "2027-01-01T02", "2027-01-01T02-15", "x2099-01-01T00:00:00Z", "2027-01-01T00:00:00Z-eu",
	} {
		run, err := NormalizeRunID(id, newYear)
		require.NoError(t, err)
		assert.Equal(t, JobRun{ID: id}, run)
	}
}

func TestInvalidIDs(t *testing.T) {
	for id, want := range map[string]string{
		"v1\n":                    "whitespace",
		"2027-01-01T00:00:00":     "without a time zone",
		"2027-01-01 00:00":        "without a time zone",
		"2027-01-01 00:00:00 CST": "without a time zone",
		"2026-02-30T00:00:00Z":    "not a valid time",
		"0001-01-01T00:00:00Z":    "unset time",
		"2027-01-02T00:00:01Z":    "more than a day ahead",
		"9999-01-01T00:00:00Z":    "more than a day ahead",
	} {
		_, err := NormalizeRunID(id, newYear)
		assert.ErrorContains(t, err, want, id)
	}
}

func FuzzNormalize(f *testing.F) {
	for _, id := range newYearTimestampFormats {
		f.Add(id)
	}
	f.Fuzz(func(t *testing.T, id string) {
		run, err := NormalizeRunID(id, newYear)
		if err != nil {
			return
		}
		again, err := NormalizeRunID(run.ID, newYear)
		require.NoError(t, err)
		require.Equal(t, run, again)
	})
}
