package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
)

func newSmallBackup(tb testing.TB) ([]byte, Header) {
	tb.Helper()
	e := engine.New(engine.DefaultConfig(1))
	e.Apply(engine.Entry{Index: 5, Term: 2, Batch: engine.Batch{Time: 7, Commands: []engine.Command{
		&engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"},
		&engine.Acquire{Request: engine.Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/a", Mode: engine.Exclusive},
	}}})
	h := Header{
		Cluster: "orders", ClusterID: "id", Index: 5, Term: 2, SavedAt: time.Unix(1_700_000_000, 0).UTC(),
		Node: "n1", Version: "lockstepd 1", Members: []Member{{"n1", "a:1", true}},
	}
	h.FillFromEngineView(e.View())
	var b bytes.Buffer
	require.NoError(tb, Write(&b, h, e.View()))
	return b.Bytes(), h
}

func TestBackupRoundTrip(t *testing.T) {
	data, want := newSmallBackup(t)
	for name, r := range map[string]io.Reader{"at once": bytes.NewReader(data), "byte by byte": iotest.OneByteReader(bytes.NewReader(data))} {
		t.Run(name, func(t *testing.T) {
			h, e, err := Read(r)
			require.NoError(t, err)
			assert.Equal(t, want, h)
			assert.EqualValues(t, 1, h.GrantCount)
			_, held := e.FindGrant("/a", 1, 1)
			assert.True(t, held)
		})
	}
	h, err := Verify(bytes.NewReader(data))
	require.NoError(t, err)
	assert.Equal(t, want, h)
}

// requireReadFails asserts that both Read and Verify reject the data with one of the allowed errors.
func requireReadFails(t *testing.T, data []byte, what string, offset int, allowed ...error) {
	t.Helper()
	_, _, read := Read(bytes.NewReader(data))
	_, checked := Verify(bytes.NewReader(data))
	for _, err := range []error{read, checked} {
		known := false
		for _, want := range allowed {
			known = known || errors.Is(err, want)
		}
		require.True(t, known, "%s %d: %v", what, offset, err)
	}
}

func TestTruncatedFileIsRejected(t *testing.T) {
	data, _ := newSmallBackup(t)
	for n := range data {
		if n == 0 {
			requireReadFails(t, nil, "cut at", n, ErrNotBackup)
			continue
		}
		requireReadFails(t, data[:n], "cut at", n, ErrCorrupt)
	}
	requireReadFails(t, append(bytes.Clone(data), 0), "one byte more than", len(data), ErrCorrupt)
}

func TestCorruptFileIsRejected(t *testing.T) {
	data, _ := newSmallBackup(t)
	for i := range data {
		bad := bytes.Clone(data)
		bad[i] ^= 0x41
		allowed := []error{ErrCorrupt}
		if i < len(fileMagic)+2 {
			allowed = append(allowed, ErrNotBackup, ErrUnsupportedVersion)
		}
		requireReadFails(t, bad, "wrong byte", i, allowed...)
	}
}

func TestUnknownFormatErrors(t *testing.T) {
	data, _ := newSmallBackup(t)
	requireReadFails(t, []byte("#!/bin/sh\necho hello\n"), "a script", 0, ErrNotBackup)
	requireReadFails(t, bytes.Replace(data, []byte("BACKUP 7"), []byte("BACKUP 8"), 1), "format", 4, ErrUnsupportedVersion)
	requireReadFails(t, bytes.Replace(data, []byte("BACKUP 7"), []byte("BACKUP 6"), 1), "format", 4, ErrUnsupportedVersion)
	_, _, err := Read(bytes.NewReader(bytes.Replace(data, []byte("BACKUP 7"), []byte("BACKUP 8"), 1)))
	require.ErrorContains(t, err, "lockstepd 1")

	// A newer version may use the same backup format with a state encoding that this version does not support.
	_, h := func() ([]byte, Header) { return newSmallBackup(t) }()
	var b bytes.Buffer
	require.NoError(t, Write(&b, h, newerVersionImage{}))
	_, _, err = Read(&b)
	require.ErrorIs(t, err, ErrUnsupportedVersion)
}

type newerVersionImage struct{}

func (newerVersionImage) WriteSnapshot(w io.Writer) error {
	_, err := w.Write([]byte("LKSN\xc8 and something else"))
	return err
}

func TestReadErrorIsNotCorruption(t *testing.T) {
	data, _ := newSmallBackup(t)
	broken := errors.New("the disk is broken")
	for _, n := range []int{3, 30, 300, len(data) - 5} {
		_, _, err := Read(io.MultiReader(bytes.NewReader(data[:n]), iotest.ErrReader(broken)))
		require.ErrorIs(t, err, broken)
		require.NotErrorIs(t, err, ErrCorrupt)
	}
}

func FuzzRead(f *testing.F) {
	data, _ := newSmallBackup(f)
	f.Add(data)
	f.Add([]byte(fileMagic + "1\n{}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		// Append a valid checksum so that the fuzzer reaches the state decoder.
		sum := sha256.Sum256(data)
		for _, file := range [][]byte{data, append(bytes.Clone(data), sum[:]...)} {
			_, e, err := Read(bytes.NewReader(file))
			if err == nil {
				require.NoError(t, e.CheckInvariants())
				continue
			}
			if !errors.Is(err, ErrNotBackup) && !errors.Is(err, ErrUnsupportedVersion) && !errors.Is(err, ErrCorrupt) {
				t.Fatalf("no typed error: %v", err)
			}
		}
	})
}
