//go:build unix

package disk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/storetest"
)

// This test simulates a crash by closing the directory between operations. Power failures are tested
// in sim/disk, which runs the same code.
func TestRaftStoreContract(t *testing.T) {
	storetest.Run(t, func(t *testing.T) storetest.Fixture {
		t.Helper()
		cfg := testConfig(t)
		var d *Directory
		end := func(t *testing.T) {
			t.Helper()
			require.NoError(t, d.Close())
		}
		return storetest.Fixture{
			Open: func(t *testing.T) raftwire.Stores {
				t.Helper()
				d = mustOpen(t, cfg)
				return d.RaftStores()
			},
			Close: end, Crash: end,
		}
	})
}
