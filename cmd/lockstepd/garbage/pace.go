package garbage

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// memoryLimit is where the collector begins to work harder, unless $GOMEMLIMIT says otherwise. A node has as much if clients use
	// everything that they may. docs/reference.md states what it needs at most.
	memoryLimit = 12 << 30
	// smallestHeap is the size to which Go applies its percentage if less is live.
	smallestHeap = 4 << 20
)

// Pace steers the collector of this process until ctx ends. If $GOGC is set, it only sets the memory limit. passing returns about how many
// live bytes will go by themselves.
func Pace(ctx context.Context, passing func() uint64) {
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(memoryLimit)
	}
	if os.Getenv("GOGC") != "" {
		return
	}
	first := read()
	// A node begins with work: it reads its data.
	p := policy{room: mostRoom, steady: mostSteady, last: first, began: first, spanBegan: first, collected: first}
	collected, percent := nextCollection(), 0
	for {
		if next := int(100 * p.allowed() / max(p.last.live, smallestHeap)); next != percent {
			percent = next
			debug.SetGCPercent(percent) // stops all goroutines for a moment
		}
		var due <-chan time.Time
		if !p.settled() {
			due = time.After(time.Until(p.spanBegan.at.Add(span)))
		}
		select {
		case <-collected:
			collected = nextCollection()
		case <-due:
		case <-ctx.Done():
			return
		}
		r := read()
		r.passing = passing()
		if p.note(r) {
			debug.FreeOSMemory()
			collected, p.last = nextCollection(), read()
		}
	}
}

// nextCollection returns a channel that is closed after the next collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	// The object has a pointer, because Go packs small objects without one together with others, which may live on.
	runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
	return done
}

func read() reading {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"},
	}
	metrics.Read(s)
	return reading{at: time.Now(), allocated: s[0].Value.Uint64(), live: s[1].Value.Uint64() + s[2].Value.Uint64() + s[3].Value.Uint64()}
}
