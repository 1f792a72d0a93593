//go:build unix

package control

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func create(t *testing.T) *Page {
	t.Helper()
	p, err := Create(filepath.Join(t.TempDir(), "page"), Now(), Clock{Rate: 7})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return p
}

func TestWhatOneWritesTheOtherReads(t *testing.T) {
	writer := create(t)
	reader, err := Open(writer.Path())
	require.NoError(t, err)
	_, c := reader.Clock()
	assert.Equal(t, Clock{Rate: 7}, c)
	assert.Zero(t, reader.Disk())
	wanted := Clock{Since: 1, Mono: 2, Rate: 3, Ahead: 4, Wall: 5}
	writer.SetClock(func(time.Duration, Clock) Clock { return wanted })
	_, c = reader.Clock()
	assert.Equal(t, wanted, c)
	for _, d := range []Disk{{Stall: true}, {FailSyncs: true}, {Full: true, SyncDelay: time.Second}, {}} {
		writer.SetDisk(d)
		assert.Equal(t, d, reader.Disk())
	}
	assert.InDelta(t, float64(writer.True()), float64(reader.True()), float64(time.Second))
}

// TestReadingsAreOfOneMoment writes pairs of values that belong together while it reads them. No
// reader pairs an old clock with a time after the new clock's start.
func TestReadingsAreOfOneMoment(t *testing.T) {
	writer := create(t)
	reader, err := Open(writer.Path())
	require.NoError(t, err)
	var reading sync.WaitGroup
	stop := make(chan struct{})
	reading.Go(func() {
		var last Clock
		for {
			now, c := reader.Clock()
			if c.Since != c.Mono || now < c.Since || c.Since < last.Since {
				t.Errorf("at %v the clock is %+v, after %+v", now, c, last)
				return
			}
			last = c
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	for range 10_000 {
		writer.SetClock(func(now time.Duration, _ Clock) Clock { return Clock{Since: now, Mono: now} })
	}
	close(stop)
	reading.Wait()
}

func TestMine(t *testing.T) {
	t.Setenv(Variable, "")
	p, err := Mine()
	require.NoError(t, err)
	require.Nil(t, p)
	t.Setenv(Variable, create(t).Path())
	p, err = Mine()
	require.NoError(t, err)
	require.NotNil(t, p)
	short := filepath.Join(t.TempDir(), "short")
	require.NoError(t, os.WriteFile(short, []byte("no page"), 0o600))
	t.Setenv(Variable, short)
	_, err = Mine()
	require.ErrorIs(t, err, ErrPage)
	t.Setenv(Variable, short+"er")
	_, err = Mine()
	require.ErrorIs(t, err, os.ErrNotExist)
}
