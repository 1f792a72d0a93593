package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	gocron "github.com/netresearch/go-cron"
)

var (
	cronParser = gocron.MustNewParser(gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow |
		gocron.Descriptor | gocron.LenientSteps | gocron.StrictDays)

	// portableCronItemRegexp matches N, *, N-M, */step and N-M/step. Weekday and month names must first be
	// converted with nameToNumberReplacer.
	portableCronItemRegexp = regexp.MustCompile(`^(?:\d+|(?:\*|(\d+)-(\d+))(?:/(\d+))?)$`)
	nameToNumberReplacer   = strings.NewReplacer(strings.Fields(`SUN 0 MON 1 TUE 2 WED 3 THU 4 FRI 5 SAT 6
		JAN 1 FEB 2 MAR 3 APR 4 MAY 5 JUN 6 JUL 7 AUG 8 SEP 9 OCT 10 NOV 11 DEC 12`)...)
	maxCronStepByField = [...]int{60, 24, 31, 12, 7}
)

// A fieldBitset has one bit for each value that a field matches.
type fieldBitset uint64

const allMinutes, allHours fieldBitset = 1<<60 - 1, 1<<24 - 1

func (b fieldBitset) has(value int) bool      { return b&(1<<value) != 0 }
func (b fieldBitset) hasMultipleValues() bool { return b&(b-1) != 0 }

type cronSchedule struct {
	minutes, hours, days, months, weekdays fieldBitset
	// firesInRepeatedHour is set if the schedule keeps firing during an hour repeated by DST, like
	// wildcard jobs in Vixie cron.
	firesInRepeatedHour bool
}

func (c cronSchedule) matchesDate(date time.Time) bool {
	_, month, dayOfMonth := date.Date()
	return c.months.has(int(month)) && c.days.has(dayOfMonth) && c.weekdays.has(int(date.Weekday()))
}

func parseCron(expression string) (cronSchedule, error) {
	expression = strings.TrimSpace(expression)
	if err := checkPortableSyntax(expression); err != nil {
		return cronSchedule{}, err
	}
	parsed, err := cronParser.Parse(expression)
	if s, ok := parsed.(*gocron.SpecSchedule); ok {
		c := cronSchedule{
			minutes: fieldBitset(s.Minute) & allMinutes, hours: fieldBitset(s.Hour) & allHours,
			days: fieldBitset(s.Dom), months: fieldBitset(s.Month), weekdays: fieldBitset(s.Dow),
		}
		fields := strings.Fields(expression)
		c.firesInRepeatedHour = c.hours == allHours || c.minutes.hasMultipleValues() && fields[0][0] == '*' ||
			c.hours.hasMultipleValues() && fields[1][0] == '*'
		return c, nil
	}
	if err == nil || strings.HasPrefix(expression, "@") {
		err = errors.New("use @hourly, @daily, @weekly, @monthly, @yearly, or five fields such as '*/5 * * * *'")
	}
	return cronSchedule{}, err
}

// checkPortableSyntax rejects syntax on which common schedulers disagree. If the caller's scheduler fired
// at other times than we compute, two of its runs could share an ID, and one would be skipped.
func checkPortableSyntax(expression string) error {
	fields := strings.Fields(expression)
	switch {
	case strings.HasPrefix(expression, "@"):
		return nil
	case strings.Contains(expression, "TZ="):
		return errors.New("pass the time zone separately")
	case len(fields) != len(maxCronStepByField):
		return fmt.Errorf("expected 5 fields (minute, hour, day of month, month, weekday) such as '0 2 * * *', got %d", len(fields))
	case fields[2] != "*" && fields[4] != "*":
		return errors.New("schedulers disagree on how to combine a day of month with a weekday: set one of them to *")
	}
	for i, field := range fields {
		for item := range strings.SplitSeq(field, ",") {
			switch match := portableCronItemRegexp.FindStringSubmatch(nameToNumberReplacer.Replace(strings.ToUpper(item))); {
			case match == nil:
				return fmt.Errorf("%q is not supported: use forms such as *, 5, MON, 1-5, */15 or 5-59/15", item)
			case parseDigits(match[1]) > parseDigits(match[2]):
				return fmt.Errorf("schedulers disagree on ranges that wrap around, such as %q: use a comma-separated list", item)
			case parseDigits(match[3]) > maxCronStepByField[i]:
				return fmt.Errorf("the step in %q must be from 1 to %d", item, maxCronStepByField[i])
			}
		}
	}
	return nil
}

func parseDigits(digits string) int {
	n, _ := strconv.Atoi(digits) // 0 if empty, and the largest int on overflow
	return n
}
