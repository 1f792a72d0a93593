package raftwire

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestU20_RetentionEnds(t *testing.T) {
	const term, snapshotIndex, last = 3, 100, 500
	for name, c := range map[string]struct {
		snapshotBytes, bytesWritten uint64
		event                       func(*catchUpRetention)
		want                        uint64
	}{
		"the transfer is running":          {want: snapshotIndex - 1},
		"the follower is catching up":      {event: func(r *catchUpRetention) { r.recordAck("n2", 300) }, want: 299},
		"another follower has caught up":   {event: func(r *catchUpRetention) { r.recordAck("n3", 600) }, want: snapshotIndex - 1},
		"the follower has caught up":       {event: func(r *catchUpRetention) { r.recordAck("n2", 600) }, want: last},
		"the transfer has failed":          {event: func(r *catchUpRetention) { r.abortCatchUp("n2", term) }, want: last},
		"an earlier transfer has failed":   {event: func(r *catchUpRetention) { r.abortCatchUp("n2", term-1) }, want: snapshotIndex - 1},
		"a compaction precedes the index":  {event: func(r *catchUpRetention) { r.limitCompaction(50, term, 0) }, want: snapshotIndex - 1},
		"the term is over":                 {event: func(r *catchUpRetention) { r.limitCompaction(50, term+1, 0) }, want: last},
		"the limit is exceeded":            {bytesWritten: minCatchUpRetentionBytes + 1, want: last},
		"a large snapshot raises it":       {snapshotBytes: 1 << 30, bytesWritten: 4 << 30, want: snapshotIndex - 1},
		"the raised limit is exceeded too": {snapshotBytes: 1 << 30, bytesWritten: 4<<30 + 1, want: last},
	} {
		t.Run(name, func(t *testing.T) {
			var r catchUpRetention
			r.beginCatchUp("n2", term, snapshotIndex, c.snapshotBytes, 0)
			if c.event != nil {
				c.event(&r)
			}
			assert.Equal(t, c.want, r.limitCompaction(last, term, c.bytesWritten))
		})
	}
}
