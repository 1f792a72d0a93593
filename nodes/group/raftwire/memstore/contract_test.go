package memstore_test

import (
	"testing"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/raftwire/storetest"
)

func TestStoreConformance(t *testing.T) {
	storetest.Run(t, func(*testing.T) storetest.Fixture {
		s := memstore.New()
		nothing := func(*testing.T) {} // the data does not outlive the process
		return storetest.Fixture{
			Open: func(*testing.T) raftwire.Stores {
				return raftwire.Stores{Log: s, Stable: s, Snapshots: s}
			},
			Close: nothing, Crash: nothing,
		}
	})
}
