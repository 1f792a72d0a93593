package schedule

import (
	"archive/zip"
	_ "embed" // for zonesZip
	"errors"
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

var zoneArchiveOnce = sync.OnceValues(func() (*zip.Reader, error) {
	return zip.NewReader(strings.NewReader(zonesZip), int64(len(zonesZip)))
})

// zoneCache caches locations by name. Its size is bounded because only valid names are stored.
var zoneCache sync.Map

func loadZone(name string) (*time.Location, error) {
	switch name {
	case "": // there is no default, because a wrong zone could give two runs the same ID after a DST change
		return nil, errors.New("a schedule requires the scheduler's time zone: use UTC or an IANA name such as Europe/Berlin")
	case "UTC":
		return time.UTC, nil
	}
	if zone, ok := zoneCache.Load(name); ok {
		return zone.(*time.Location), nil
	}
	archive, err := zoneArchiveOnce()
	if err != nil {
		return nil, fmt.Errorf("reading the time zone database: %w", err)
	}
	if data, err := fs.ReadFile(archive, name); err == nil {
		if zone, err := time.LoadLocationFromTZData(name, data); err == nil {
			zoneCache.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %.64q: use UTC or an IANA name such as Europe/Berlin", name)
}

// An offsetTransition is a change in a zone's UTC offset. The offsets are in seconds.
type offsetTransition struct{ unixTime, offsetBefore, offsetAfter int64 }

// zoneTransitionNear returns the transition within a day of a date. If there is none, both offsets are
// equal. No zone has two transitions that close together.
func zoneTransitionNear(midnight int64, zone *time.Location) offsetTransition {
	const window = int(3 * day / time.Second)
	start := midnight - int64(day/time.Second)
	offset := func(second int) int64 {
		_, seconds := time.Unix(start+int64(second), 0).In(zone).Zone()
		return int64(seconds)
	}
	before, after := offset(0), offset(window)
	if before == after {
		return offsetTransition{offsetBefore: before, offsetAfter: after}
	}
	// Time.ZoneBounds does not work here, because it also reports year boundaries as transitions.
	first := sort.Search(window, func(second int) bool { return offset(second) == after })
	return offsetTransition{unixTime: start + int64(first), offsetBefore: before, offsetAfter: after}
}
