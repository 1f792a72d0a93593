package disk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/storetest"
)

func TestStoresSatisfyContract(t *testing.T) {
	for _, kind := range []CrashKind{CrashLosesWrites, CrashTearsWrites, CrashKeepsWrites} {
		t.Run(kind.String(), func(t *testing.T) {
			storetest.Run(t, func(t *testing.T) storetest.Fixture {
				t.Helper()
				b := newFixture(t, Config{SegmentSize: 8 << 10})
				b.SetCrashKind(kind)
				var h *ProcessHandle
				return storetest.Fixture{
					Open: func(*testing.T) raftwire.Stores {
						h = b.open()
						return h.Stores()
					},
					Close: func(t *testing.T) {
						t.Helper()
						require.NoError(t, h.Close())
					},
					Crash: func(*testing.T) { b.Crash() },
				}
			})
		})
	}
}
