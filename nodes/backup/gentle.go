package backup

import (
	"io"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/group/raftwire"
)

// workFor is how long a gentle image is encoded before it rests.
const workFor = time.Millisecond

// Gentle returns an image that rests while it is written, for twice as long as it works. The requests of
// clients then find an idle processor, also on a machine with few of them.
func Gentle(image raftwire.Image, clock clockwork.Clock) raftwire.Image { return gentle{image, clock} }

type gentle struct {
	raftwire.Image
	clock clockwork.Clock
}

// WriteSnapshot implements raftwire.Image.
func (g gentle) WriteSnapshot(w io.Writer) error {
	return g.Image.WriteSnapshot(&resting{to: w, clock: g.clock, since: g.clock.Now()})
}

// resting is written to after each small part of the work.
type resting struct {
	to    io.Writer
	clock clockwork.Clock
	since time.Time
}

func (r *resting) Write(p []byte) (int, error) {
	n, err := r.to.Write(p)
	if worked := r.clock.Since(r.since); worked >= workFor {
		<-r.clock.After(min(2*worked, 10*workFor))
		r.since = r.clock.Now()
	}
	return n, err
}
