package schedule

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	// maxRunIDAheadOfClock limits how far in the future a timestamp ID can be, so that a bad clock
	// cannot claim future runs.
	maxRunIDAheadOfClock = day
	// maxTimestampLength is an upper bound on the length of a timestamp. Longer IDs are not matched against the
	// regular expression.
	maxTimestampLength = 128
)

// timestampRegexp matches the date and time formats printed by common languages and tools.
var timestampRegexp = regexp.MustCompile(`(?i)^(?P<year>\d{4})-?(?P<month>\d\d)-?(?P<day>\d\d)[T ]` +
	`(?P<hour>\d\d)(?::?(?P<minute>\d\d)(?::?(?P<second>\d\d(?:[.,]\d+)?))?)?` +
	` ?(?P<utc>Z|UTC|GMT)?(?:(?P<offsetHour>[+-]\d\d)(?::?(?P<offsetMinute>\d\d))?)?` +
	`(?: [A-Z]{3,5}| [+-]\d{2,4})?(?: m=[+-][\d.]+)?` + // Go adds the zone and the monotonic clock
	`(?:\[[\w/+:!=-]+\])*$`) // RFC 9557 suffixes, such as [Europe/Berlin]

// NormalizeRunID converts a user-supplied ID to a JobRun. All representations of the same instant map to the
// same run, consistent with ResolveJobRun. Any other ID, including a plain date, is treated as a name and
// returned unchanged. The engine checks its length.
//
// now is the node's wall clock. Every error describes invalid input, and is meant for the user.
func NormalizeRunID(id string, now time.Time) (JobRun, error) {
	if id != strings.TrimSpace(id) { // "v1\n" from a file would run separately from "v1"
		return JobRun{}, fmt.Errorf("run ID %.100q begins or ends with whitespace: remove it", id)
	}
	local, offset, ok := splitTimestamp(id)
	if !ok {
		return JobRun{ID: id}, nil
	}
	at, err := time.Parse(time.RFC3339, local+offset)
	var problem string
	switch {
	case offset == "":
		problem = "is a time without a time zone: append Z or an offset such as +01:00"
	case err != nil:
		problem = "is not a valid time: correct it"
	case at.Unix() <= 0:
		problem = "is not after the start of 1970: check for an unset time"
	case at.Sub(now) > maxRunIDAheadOfClock:
		problem = fmt.Sprintf("is more than a day ahead of the server's clock (%s): check both clocks", now.UTC().Format(time.RFC3339))
	default:
		return newScheduledJobRun(at), nil
	}
	return JobRun{}, fmt.Errorf("run ID %q %s, or add a prefix to make it a name", id, problem)
}

// splitTimestamp returns a timestamp's local time and its offset, if any, in RFC 3339 syntax.
func splitTimestamp(id string) (local, offset string, ok bool) {
	if len(id) > maxTimestampLength {
		return "", "", false
	}
	match := timestampRegexp.FindStringSubmatch(id)
	if match == nil {
		return "", "", false
	}
	has := func(name string) bool { return match[timestampRegexp.SubexpIndex(name)] != "" }
	part := func(name string) string { return cmp.Or(match[timestampRegexp.SubexpIndex(name)], "00") }
	// In names such as 2027-01-31T02-30, the suffix is unlikely to be an offset.
	if !has("minute") && !has("utc") && !has("offsetMinute") {
		return "", "", false
	}
	switch {
	case has("offsetHour"):
		offset = part("offsetHour") + ":" + part("offsetMinute")
	case has("utc"):
		offset = "Z"
	}
	local = fmt.Sprintf("%s-%s-%sT%s:%s:%s", part("year"), part("month"), part("day"), part("hour"), part("minute"), part("second"))
	return local, offset, true
}
