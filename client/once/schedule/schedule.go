package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // containers often have no time zones

	cron "github.com/netresearch/go-cron"
)

// Parse returns these errors.
var (
	// ErrSyntax means that the text is not a cron expression.
	ErrSyntax = errors.New("not a cron expression")
	// ErrZone means that the time zone is not known.
	ErrZone = errors.New("unknown time zone")
	// ErrNever means that no date matches, as with 30 February.
	ErrNever = errors.New("the schedule never fires")
	// ErrAmbiguous means that a scheduled time is skipped or repeated when the clocks change.
	ErrAmbiguous = errors.New("the schedule is ambiguous when daylight saving time begins or ends")
)

const (
	// searchYears is the longest time after which a date falls on the same weekday again.
	searchYears = 40
	allHours    = 1<<24 - 1
	// dialect is that of crontab(5), with an optional first field for seconds.
	dialect = cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
		cron.DowOrDom | cron.StepWildcard | cron.LenientSteps | cron.DSTSkip
)

// Schedule is a cron expression in a time zone. It is safe for concurrent use.
type Schedule struct{ spec cron.SpecSchedule }

// Parse parses five fields as in crontab(5), six with seconds first, or a name such as "@daily". The zone is "UTC" or a name such as
// "Europe/Berlin". Parse checks the 40 years after now, so that a schedule does not begin to fail on the night of a clock change.
// It returns ErrSyntax, ErrZone, ErrNever or ErrAmbiguous.
func Parse(expression, zone string, now time.Time) (*Schedule, error) {
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "" || zone == "Local" || zone == "localtime" { // hosts would disagree about the last two
		return nil, fmt.Errorf("%w %q: want UTC, or a name such as Europe/Berlin", ErrZone, zone)
	}
	if strings.Contains(expression, "=") {
		return nil, fmt.Errorf("%w: give the time zone separately", ErrSyntax)
	}
	parsed, err := cron.MustNewParser(dialect).WithMaxSearchYears(searchYears).Parse(strings.TrimSpace(expression))
	if err != nil {
		return nil, fmt.Errorf("%w: %w; want minute, hour, day, month and weekday, such as '0 2 * * *'", ErrSyntax, err)
	}
	spec, is := parsed.(*cron.SpecSchedule)
	if !is {
		return nil, fmt.Errorf("%w: an interval has no fixed times; write them out, such as '*/5 * * * *'", ErrSyntax)
	}
	if spec.Second == 0 || spec.Minute == 0 || spec.Hour == 0 { // the parser accepts a lone comma, and a search would try each second
		return nil, fmt.Errorf("%w: a field has no value", ErrSyntax)
	}
	s := &Schedule{spec: *spec}
	s.spec.Location = location
	if err := s.checkClockChanges(now); err != nil {
		return nil, err
	}
	if s.Next(now).IsZero() {
		return nil, fmt.Errorf("%w: check its day and month", ErrNever)
	}
	return s, nil
}

// checkClockChanges rejects a time of day that is skipped or repeated. Schedulers disagree about when such a job starts, and how often.
func (s *Schedule) checkClockChanges(now time.Time) error {
	if s.spec.Hour&allHours == allHours {
		return nil // every hour that really passes has its runs
	}
	wall := s.spec
	wall.Location = time.UTC
	end := now.AddDate(searchYears, 0, 0)
	for at := now.In(s.spec.Location).AddDate(0, 0, -1); at.Before(end); at = at.Add(24 * time.Hour) {
		later := at.Add(24 * time.Hour)
		_, before := at.Zone()
		_, after := later.Zone()
		if before == after {
			continue
		}
		change, _ := later.ZoneBounds()
		from := change.UTC().Add(time.Duration(min(before, after)) * time.Second)
		to := change.UTC().Add(time.Duration(max(before, after)) * time.Second)
		hit := wall.Next(from.Add(-time.Second))
		if hit.IsZero() || !hit.Before(to) {
			continue
		}
		problem := "does not exist"
		if after < before {
			problem = "occurs twice"
		}
		return fmt.Errorf("%w: %s %s in %s; choose another time of day, or schedule the job in UTC",
			ErrAmbiguous, hit.Format("15:04 on 2 January 2006"), problem, s.spec.Location)
	}
	return nil
}

// Next returns the first scheduled time after t.
func (s *Schedule) Next(t time.Time) time.Time { return s.spec.Next(t) }

// Nearest returns the scheduled time that is nearest to t, and of two such times the earlier one. Hosts therefore agree on a run ID if
// they are early or late by less than half the time to its neighbor.
func (s *Schedule) Nearest(t time.Time) time.Time {
	next := s.Next(t)
	previous := s.spec.Prev(next)
	if t.Sub(previous) <= next.Sub(t) {
		return previous
	}
	return next
}

// ID returns the run ID for a scheduled time, such as "2027-01-31T02:00:00Z".
func ID(at time.Time) string { return at.UTC().Format(time.RFC3339) }
