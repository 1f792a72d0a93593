package auditlog

import "time"

const (
	// stint is how long the goroutine that packs files works without a rest. Requests may wait that long for its processor.
	stint = 500 * time.Microsecond
	// After each stint, it rests for packRest times as long.
	packRest = 2
	// stintBytes is how much text it processes between two looks at the clock.
	stintBytes = 16 << 10
)

// effort divides long work into stints.
type effort struct {
	rest  func(time.Duration) error
	began time.Time
	bytes int
	// err is what rest has returned. From then on, there are no more rests.
	err error
}

func (f *files) newEffort() *effort { return &effort{rest: f.rest, began: time.Now()} }

// did notes that some text has been processed, and rests if a stint is over.
func (e *effort) did(text []byte) {
	e.bytes += len(text)
	if e.bytes < stintBytes || e.err != nil {
		return
	}
	e.bytes = 0
	if worked := time.Since(e.began); worked >= stint {
		e.err = e.rest(packRest * min(worked, 20*stint)) // beyond that, it has waited for the disk or the processor
		e.began = time.Now()
	}
}
