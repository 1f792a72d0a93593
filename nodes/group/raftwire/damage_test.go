//go:build unix

package raftwire_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
)

// storedState is everything that a node reads from its data directory.
type storedState struct {
	identity       disk.Identity
	term, voteTerm uint64
	vote, snapshot string
	entries        []string
}

// withGuardedStores opens a directory as lockstepd does, and calls f with the stores that Raft would get. It
// returns an error if the node would refuse to start or halt.
func withGuardedStores(directory string, f func(disk.Identity, raftwire.Stores)) (err error) {
	cfg := disk.DefaultConfig()
	cfg.Directory, cfg.Identity, cfg.SegmentSize, cfg.MinFreeBytes = directory, disk.Identity{Cluster: "orders", Node: "n1"}, 64<<10, 0
	d, err := disk.Open(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	return raftwire.WithGuardedStores(d.RaftStores(), func(s raftwire.Stores) { f(d.Identity(), s) })
}

func readStoredState(t *testing.T, directory string) (state storedState, err error) {
	t.Helper()
	err = withGuardedStores(directory, func(identity disk.Identity, s raftwire.Stores) {
		state.identity = identity
		state.term, _ = s.Stable.GetUint64([]byte("CurrentTerm"))
		state.voteTerm, _ = s.Stable.GetUint64([]byte("LastVoteTerm"))
		vote, _ := s.Stable.Get([]byte("LastVoteCand"))
		state.vote = string(vote)
		snapshots, _ := s.Snapshots.List()
		for _, meta := range snapshots {
			_, source, _ := s.Snapshots.Open(meta.ID)
			data, _ := io.ReadAll(source)
			_ = source.Close()
			state.snapshot += fmt.Sprintf("%+v %s", *meta, data)
			state.identity.Epoch = 0 // the node takes it from the snapshot
		}
		first, _ := s.Log.FirstIndex()
		last, _ := s.Log.LastIndex()
		for index := first; index <= last && last > 0; index++ {
			var e raft.Log
			err := s.Log.GetLog(index, &e)
			state.entries = append(state.entries, fmt.Sprintf("%d/%d %v %s %v", e.Index, e.Term, e.Type, e.Data, err))
		}
	})
	return state, err
}

const (
	lastBatchSize = 2
	// fillerBytes is the size of an entry that fills a segment.
	fillerBytes = 64 << 10
)

// writeSmallDirectory writes a full segment, a segment that is sealed by truncation, and a last segment.
func writeSmallDirectory(t *testing.T, directory string, hasSnapshot bool) {
	t.Helper()
	require.NoError(t, withGuardedStores(directory, func(_ disk.Identity, s raftwire.Stores) {
		store := func(term uint64, indexes ...uint64) {
			var batch []*raft.Log
			for _, index := range indexes {
				batch = append(batch, &raft.Log{Index: index, Term: term, Data: fmt.Appendf(nil, "entry %d", index)})
			}
			require.NoError(t, s.Log.StoreLogs(batch))
		}
		store(1, 1)
		require.NoError(t, s.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Data: make([]byte, fillerBytes)}))
		store(1, 3)
		store(1, 4, 5)
		require.NoError(t, s.Log.DeleteRange(5, 5))
		store(2, 5)
		store(2, 6, 7)
		store(2, 8)
		store(2, 9, 10)
		require.NoError(t, s.Stable.SetUint64([]byte("LastVoteTerm"), 0x0302))
		require.NoError(t, s.Stable.Set([]byte("LastVoteCand"), []byte("candidate")))
		require.NoError(t, s.Stable.SetUint64([]byte("CurrentTerm"), 0x0403))
		if hasSnapshot {
			sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 3, 1, raft.Configuration{}, 1, nil)
			require.NoError(t, err)
			_, _ = sink.Write([]byte("state"))
			require.NoError(t, sink.Close())
		}
	}))
}

// offsetsToDamage returns the written bytes of a file, except for bbolt's own structure and the filler's data.
func offsetsToDamage(t *testing.T, name string, data []byte) (offsets []int) {
	t.Helper()
	if strings.HasSuffix(name, ".db") {
		const trailerBytes = 5
		for _, value := range []string{"\x00\x00\x00\x00\x00\x00\x04\x03", "\x00\x00\x00\x00\x00\x00\x03\x02candidate"} {
			require.Contains(t, string(data), value)
			for start := range data { // bbolt keeps earlier copies of a page
				if bytes.HasPrefix(data[start:], []byte(value)) {
					for i := range len(value) + trailerBytes {
						offsets = append(offsets, start+i)
					}
				}
			}
		}
		return offsets
	}
	filler := bytes.Index(data, make([]byte, fillerBytes))
	for offset := range len(bytes.TrimRight(data, "\x00")) {
		if filler < 0 || offset <= filler || offset >= filler+fillerBytes {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// After damage to any one byte, a node must refuse to start, halt, or still have everything but its last batch.
func TestDamagedByteIsDetectedOrHarmless(t *testing.T) {
	// The first two masks turn one frame type into another.
	masks, stride := []byte{0x01, 0x02, 0x80}, 1
	if testing.Short() {
		masks, stride = []byte{0x02}, 32
	}
	for _, hasSnapshot := range []bool{false, true} {
		directory := t.TempDir()
		writeSmallDirectory(t, directory, hasSnapshot)
		want, err := readStoredState(t, directory)
		require.NoError(t, err)
		require.Len(t, want.entries, 10)
		withoutLastBatch := want
		withoutLastBatch.entries = want.entries[:len(want.entries)-lastBatchSize]
		files := readDirectory(t, directory)
		for name, data := range files {
			if hasSnapshot && strings.Contains(name, "log") {
				continue // covered without the snapshot
			}
			for i, offset := range offsetsToDamage(t, name, data) {
				if i%stride != 0 {
					continue
				}
				for _, mask := range masks {
					damaged := slices.Clone(data)
					damaged[offset] ^= mask
					require.NoError(t, os.WriteFile(filepath.Join(directory, name), damaged, 0o600))
					if got, err := readStoredState(t, directory); err == nil {
						require.Contains(t, []storedState{want, withoutLastBatch}, got, "%s: byte %d, mask %#x", name, offset, mask)
					}
					restoreDirectory(t, directory, files)
				}
			}
		}
	}
}

// readDirectory returns the contents of all files, by relative path.
func readDirectory(t *testing.T, directory string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	require.NoError(t, fs.WalkDir(os.DirFS(directory), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name], err = os.ReadFile(filepath.Join(directory, name))
		}
		return err
	}))
	return files
}

func restoreDirectory(t *testing.T, directory string, files map[string][]byte) {
	t.Helper()
	for name, current := range readDirectory(t, directory) {
		if original, ok := files[name]; !ok {
			require.NoError(t, os.Remove(filepath.Join(directory, name)))
		} else if !bytes.Equal(current, original) {
			require.NoError(t, os.WriteFile(filepath.Join(directory, name), original, 0o600))
		}
	}
}
