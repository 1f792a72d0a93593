//go:build unix

package disk

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// BenchmarkAppend measures a durable single-entry append. It writes to TMPDIR.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{200, 5 << 10, 20 << 10} {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			d, err := Open(benchConfig(b), discardLogger())
			require.NoError(b, err)
			defer d.Close()
			data := make([]byte, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for index := uint64(1); b.Loop(); index++ {
				if err := d.RaftStores().Log.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkStableStoreWrite measures one durable write of a small value.
func BenchmarkStableStoreWrite(b *testing.B) {
	d, err := Open(benchConfig(b), discardLogger())
	require.NoError(b, err)
	defer d.Close()
	for b.Loop() {
		if err := d.RaftStores().Stable.Set([]byte("vote"), make([]byte, 20)); err != nil {
			b.Fatal(err)
		}
	}
}

func benchConfig(b *testing.B) Config {
	b.Helper()
	cfg := DefaultConfig()
	cfg.Directory, cfg.Identity, cfg.MinFreeBytes = b.TempDir(), testIdentity, 0
	return cfg
}
