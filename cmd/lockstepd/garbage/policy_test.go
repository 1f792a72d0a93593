package garbage

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRoomFollowsTheWork(t *testing.T) {
	r := reading{at: time.Unix(0, 0)}
	p := policy{last: r, began: r, spanBegan: r}
	for _, step := range []struct {
		name                  string
		seconds               time.Duration
		live, allocated, room uint64 // MiB
		shrunk, settled       bool
	}{
		{"an idle node has the least", 100, 8, 1, 2, false, true},
		{"light work gets room for an interval", 1, 8, 2, 5, false, false},
		{"heavy work gets the most at once", 1, 8, 100, 128, false, false},
		{"a short pause changes nothing", 1, 8, 0, 128, false, false},
		{"a large heap may grow by half", 2, 800, 900, 400, false, false},
		{"a quiet window gives memory back", 5, 800, 0, 50, true, true},
		{"a large heap is collected less often", 5, 800, 20, 200, false, false},
		{"bursts do not cost a collection each", 5, 800, 0, 200, false, false},
		{"but one in an interval", 40, 800, 0, 50, true, true},
	} {
		r = reading{r.at.Add(step.seconds * time.Second), step.live << 20, r.allocated + step.allocated<<20, 0}
		require.Equal(t, step.shrunk, p.note(r), step.name)
		require.Equal(t, step.room, p.room>>20, step.name)
		require.Equal(t, step.settled, p.settled(), step.name)
	}
}

func TestBurstsKeepTheirRoom(t *testing.T) {
	var p policy
	for second := range 30 {
		r := reading{at: p.last.at.Add(time.Second), live: 8 << 20, allocated: p.last.allocated}
		if second%4 == 0 {
			r.allocated += 20 << 20
		}
		require.False(t, p.note(r))
		require.EqualValues(t, 50<<20, p.room)
	}
}

func TestGrowingDataGetsLittleRoom(t *testing.T) {
	p := policy{room: mostRoom}
	p.note(reading{live: 40 << 20, allocated: 100 << 20})
	require.EqualValues(t, 5<<20, p.allowed())
	for _, room := range []uint64{5, 20, 80, 128, 128} {
		p.note(reading{live: p.last.live + 1, allocated: p.last.allocated + p.allowed()})
		require.Equal(t, room, p.allowed()>>20)
	}
}

func TestBuffersThatComeAndGoAreNoGrowth(t *testing.T) {
	p := policy{room: mostRoom}
	for i := range uint64(10) {
		p.note(reading{live: (25 + i%2*4) << 20, allocated: p.last.allocated + p.allowed()})
	}
	require.EqualValues(t, mostRoom, p.allowed())
}

func TestBytesThatPassAreNoGrowth(t *testing.T) {
	for more, room := range map[uint64]uint64{18 << 20: mostRoom, 10 << 20: 25 << 20} {
		p := policy{room: mostRoom}
		for i := range uint64(10) {
			p.note(reading{live: p.last.live + 20<<20, allocated: p.last.allocated + 40<<20, passing: (i + 1) * more})
		}
		require.Equal(t, room, p.allowed())
	}
}

func TestCollectionsAreNoticed(t *testing.T) {
	collected := nextCollection()
	runtime.GC()
	<-collected
	require.Positive(t, read().live)
}
