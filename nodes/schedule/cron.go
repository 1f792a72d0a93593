package schedule

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxExpression is the length limit in bytes. It is enough to list every value of every field.
const maxExpression = 512

var shorthands = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// A field describes one column of a cron expression.
type field struct {
	name               string
	low, high, maxStep int
	// names are alternatives to the numbers, starting at low.
	names []string
}

var fields = [...]field{
	{name: "minute", high: 59, maxStep: 60},
	{name: "hour", high: 23, maxStep: 24},
	{name: "day of month", low: 1, high: 31, maxStep: 31},
	{name: "month", low: 1, high: 12, maxStep: 12, names: strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")},
	{name: "weekday", high: 7, maxStep: 7, names: strings.Fields("SUN MON TUE WED THU FRI SAT")},
}

// A set has one bit for each value that a field matches.
type set uint64

const allHours set = 1<<24 - 1

func (s set) has(value int) bool { return s&(1<<value) != 0 }

// cron is a parsed expression.
type cron struct{ minutes, hours, days, months, weekdays set }

func (c cron) matchesDate(date time.Time) bool {
	_, month, dayOfMonth := date.Date()
	return c.months.has(int(month)) && c.days.has(dayOfMonth) && c.weekdays.has(int(date.Weekday()))
}

// parseCron accepts only the syntax on which common schedulers agree. If the caller's scheduler
// fired at other times than we compute, two of its runs could share an ID, and one would be skipped.
func parseCron(expression string) (cron, error) {
	if len(expression) > maxExpression {
		return cron{}, fmt.Errorf("longer than %d bytes", maxExpression)
	}
	expression = strings.TrimSpace(expression)
	if expanded, ok := shorthands[expression]; ok {
		expression = expanded
	}
	columns := strings.Fields(expression)
	switch {
	case strings.Contains(expression, "TZ="):
		return cron{}, errors.New("pass the time zone separately")
	case strings.HasPrefix(expression, "@"):
		return cron{}, errors.New("use @hourly, @daily, @weekly, @monthly, @yearly, or five fields such as '*/5 * * * *'")
	case len(columns) != len(fields):
		return cron{}, fmt.Errorf("want 5 fields (minute, hour, day of month, month, weekday) such as '0 2 * * *', got %d", len(columns))
	}
	var sets [len(fields)]set
	for i, f := range fields {
		for item := range strings.SplitSeq(columns[i], ",") {
			values, err := f.parseItem(item)
			if err != nil {
				return cron{}, fmt.Errorf("%s: %w", f.name, err)
			}
			sets[i] |= values
		}
	}
	if columns[2] != "*" && columns[4] != "*" {
		return cron{}, errors.New("schedulers disagree on how to combine a day of month with a weekday: set one of them to *")
	}
	c := cron{minutes: sets[0], hours: sets[1], days: sets[2], months: sets[3], weekdays: sets[4]}
	if c.weekdays.has(7) {
		c.weekdays |= 1 << time.Sunday
	}
	return c, nil
}

// parseItem parses one element of a list: *, N, N-M, */step or N-M/step.
func (f field) parseItem(item string) (set, error) {
	span, stepText, hasStep := strings.Cut(item, "/")
	first, last, err := f.parseRange(span)
	if err != nil {
		return 0, err
	}
	step := 1
	if hasStep {
		n, err := strconv.ParseUint(stepText, 10, 8)
		step = int(n)
		if err != nil || step < 1 || step > f.maxStep {
			return 0, fmt.Errorf("the step in %q must be from 1 to %d", item, f.maxStep)
		}
		if span != "*" && !strings.Contains(span, "-") {
			return 0, fmt.Errorf("schedulers disagree on %q: write a range, such as %d-%d/%d", item, first, f.high, step)
		}
	}
	var values set
	for value := first; value <= last; value += step {
		values |= 1 << value
	}
	return values, nil
}

func (f field) parseRange(span string) (first, last int, err error) {
	if span == "*" {
		return f.low, f.high, nil
	}
	from, to, isRange := strings.Cut(span, "-")
	first, err = f.parseValue(from)
	if err != nil || !isRange {
		return first, first, err
	}
	last, err = f.parseValue(to)
	if err == nil && last < first {
		err = fmt.Errorf("schedulers disagree on ranges that wrap around, such as %q: use a comma-separated list", span)
	}
	return first, last, err
}

func (f field) parseValue(text string) (int, error) {
	if i := slices.Index(f.names, strings.ToUpper(text)); i >= 0 {
		return f.low + i, nil
	}
	if n, err := strconv.ParseUint(text, 10, 8); err == nil && f.low <= int(n) && int(n) <= f.high {
		return int(n), nil
	}
	want := fmt.Sprintf("a number from %d to %d", f.low, f.high)
	if f.names != nil {
		want += " or a name such as " + f.names[1]
	}
	if strings.ContainsAny(text, "?LW#H") {
		want += " (the extensions ?, L, W, # and H are not supported)"
	}
	return 0, fmt.Errorf("%q is not %s", text, want)
}
