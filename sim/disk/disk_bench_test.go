package disk

import (
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// BenchmarkAppend appends 1 kB entries and periodically compacts the log.
func BenchmarkAppend(b *testing.B) {
	d, err := New(Config{SegmentSize: 1 << 20}, realClock, rand.New(rand.NewPCG(1, 2)))
	if err != nil {
		b.Fatal(err)
	}
	h, err := d.Open(ProcessHooks{})
	if err != nil {
		b.Fatal(err)
	}
	log, data := h.Stores().Log, make([]byte, 1000)
	b.ReportAllocs()
	index := uint64(0)
	for b.Loop() {
		index++
		if err := log.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
			b.Fatal(err)
		}
		if index%5000 == 0 {
			if err := log.DeleteRange(1, index-1000); err != nil {
				b.Fatal(err)
			}
		}
	}
}
