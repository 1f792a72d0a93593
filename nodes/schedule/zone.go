package schedule

import (
	"archive/zip"
	_ "embed" // for zonesZip
	"fmt"
	"io/fs"
	"sort"
	"strings"
	"sync"
	"time"
)

// zonesZip is the IANA time zone database, written by tools/scripts/zones.sh. time.LoadLocation
// prefers the host's files, even with time/tzdata. Nodes with different files would derive two IDs
// for one scheduled time, and the job would run twice.
//
//go:embed zones.zip
var zonesZip string

var zones = sync.OnceValues(func() (*zip.Reader, error) {
	return zip.NewReader(strings.NewReader(zonesZip), int64(len(zonesZip)))
})

func loadZone(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	archive, err := zones()
	if err != nil {
		return nil, fmt.Errorf("reading the time zone database: %w", err)
	}
	if data, err := fs.ReadFile(archive, name); err == nil {
		if zone, err := time.LoadLocationFromTZData(name, data); err == nil {
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %.64q: use UTC or an IANA name such as Europe/Berlin", name)
}

// A transition is a change of a zone's UTC offset.
type transition struct {
	at            time.Time
	before, after time.Duration
}

// transitionNear returns the transition within a day of a date. If there is none, both offsets are
// equal. No zone has two transitions that close together.
func transitionNear(date time.Time, zone *time.Location) transition {
	const window = int(3 * day / time.Second)
	instant := func(second int) time.Time { return date.Add(time.Duration(second)*time.Second - day) }
	offset := func(second int) time.Duration {
		_, seconds := instant(second).In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	before, after := offset(0), offset(window)
	// Time.ZoneBounds is no substitute: it also reports the turn of a year as a transition.
	first := sort.Search(window, func(second int) bool { return offset(second) == after })
	return transition{at: instant(first), before: before, after: after}
}
