//go:build unix && probes

package disk

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/probe/control"
)

// TestTheDiskIsAsBadAsThePageSays makes the disk of an open log full, failing and slow.
func TestTheDiskIsAsBadAsThePageSays(t *testing.T) {
	page, err := control.Create(filepath.Join(t.TempDir(), "page"), control.Now(), control.Clock{})
	require.NoError(t, err)
	t.Setenv(control.Variable, page.Path())
	appended := func(d *Directory, from uint64) (uint64, error) {
		for i := from; i < from+100; i++ {
			if err := d.Stores().Log.StoreLog(entry(i)); err != nil {
				return i, err
			}
		}
		return from + 100, nil
	}
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	next, err := appended(d, 1)
	require.NoError(t, err)
	page.SetDisk(control.Disk{FailSyncs: true})
	_, err = appended(d, next)
	require.ErrorIs(t, err, syscall.EIO)
	page.SetDisk(control.Disk{})
	require.NoError(t, d.Close())

	d = mustOpen(t, cfg)
	defer d.Close()
	last, err := d.Stores().Log.LastIndex()
	require.NoError(t, err)
	require.GreaterOrEqual(t, last, next-1, "nothing acknowledged is lost")
	page.SetDisk(control.Disk{SyncDelay: 50 * time.Millisecond})
	began := control.Now()
	require.NoError(t, d.Stores().Log.StoreLog(entry(last+1)))
	assert.GreaterOrEqual(t, control.Now()-began, 50*time.Millisecond)
	page.SetDisk(control.Disk{Stall: true})
	done := make(chan error)
	go func() { done <- d.Stores().Log.StoreLog(entry(last + 2)) }()
	select {
	case <-done:
		t.Fatal("a stalled disk came back")
	case <-time.After(50 * time.Millisecond):
	}
	page.SetDisk(control.Disk{Full: true})
	require.NoError(t, <-done, "it goes on when the stall ends")
	_, err = appended(d, last+3)
	require.ErrorContains(t, err, "no space left on device", "there is no package for the next segment")
}
