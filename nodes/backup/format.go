package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"strconv"
	"strings"
	"time"

	"lockstep/engine"
	"lockstep/nodes/snapshotfile"
)

// A backup file has this format:
//
//	LOCKSTEP BACKUP 7       magic and format version, in a line of text
//	{"cluster":"orders",…}  the Header as JSON, in a line of text
//	state                   as snapshotfile.Write writes it, compressed
//	sum                     SHA-256 of everything before it, 32 bytes
//
// The first two lines can be inspected with `head -2`. Readers that support the format version may
// ignore unknown header fields.
const (
	fileMagic          = "LOCKSTEP BACKUP "
	formatVersion      = 7
	maxHeaderLineBytes = 1 << 20
)

var (
	// ErrNotBackup is returned for a file that is not a backup.
	ErrNotBackup = errors.New("not a Lockstep backup")
	// ErrUnsupportedVersion is returned if the backup format is too old or too new for this binary.
	ErrUnsupportedVersion = errors.New("unsupported backup format")
	// ErrCorrupt is returned for a corrupt or truncated file.
	ErrCorrupt = errors.New("backup is corrupt")
)

// Header describes a backup.
type Header struct {
	// Cluster is the name of the cluster, and ClusterID its random ID.
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id,omitempty"`
	Epoch     uint64 `json:"epoch"`
	// Index and Term identify the last log entry included in the backup.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// LogTime is the value of the replicated clock, in nanoseconds. SavedAt is the node's wall clock time
	// when the backup was taken.
	LogTime   int64     `json:"log_time_ns"`
	SavedAt   time.Time `json:"saved"`
	LastToken uint64    `json:"last_token,string"`
	// Node is the node that was backed up, and Version identifies the binary that wrote the backup.
	Node    string `json:"node"`
	Version string `json:"version"`
	// IsOfflineBackup is set if the state comes from the data directory of a stopped node. Otherwise, it
	// contains everything that the cluster had acknowledged when the backup began.
	IsOfflineBackup bool     `json:"offline,omitempty"`
	Members         []Member `json:"members"`
	// These fields count the objects of each kind in the backup.
	SessionCount uint64 `json:"sessions"`
	LeaseCount   uint64 `json:"leases,omitempty"`
	LockCount    uint64 `json:"locks"`
	GrantCount   uint64 `json:"grants"`
	ValueCount   uint64 `json:"values"`
}

// Member is a member of the cluster.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	IsVoter bool   `json:"voter"`
}

// FillFromEngineView fills in the epoch, log time, last token and object counts from v.
func (h *Header) FillFromEngineView(v *engine.View) {
	c := v.Counts()
	h.Epoch = v.Epoch()
	h.LogTime = int64(v.Time())
	h.LastToken = uint64(v.LastToken())
	h.SessionCount = c.Sessions
	h.LeaseCount = c.Leases
	h.LockCount = c.Locks
	h.GrantCount = c.Grants
	h.ValueCount = c.Values
}

// Write writes a backup.
func Write(w io.Writer, h Header, state snapshotfile.StateImage) error {
	sum := sha256.New()
	to := io.MultiWriter(w, sum)
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(to, "%s%d\n%s\n", fileMagic, formatVersion, header); err != nil {
		return err
	}
	if err := snapshotfile.Write(to, h.Index, h.Term, state); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// Read reads a whole backup and verifies it. Its errors wrap ErrNotBackup, ErrUnsupportedVersion or
// ErrCorrupt, or come from r.
func Read(r io.Reader) (Header, *engine.Engine, error) {
	var state *engine.Engine
	h, err := readAndVerify(r, func(h Header, body io.Reader) error {
		return snapshotfile.Read(body, func(index, term uint64, image io.Reader) (err error) {
			if index != h.Index || term != h.Term {
				return fmt.Errorf("log index mismatch: %d in the header, %d in the state", h.Index, index)
			}
			state, err = engine.Restore(image, engine.Config{})
			return err
		})
	})
	return h, state, err
}

// Verify verifies the checksum of a backup and returns its header. It needs little memory.
func Verify(r io.Reader) (Header, error) {
	return readAndVerify(r, func(Header, io.Reader) error { return nil })
}

// ReadHeader returns the header of a backup without reading or verifying the rest.
func ReadHeader(r io.Reader) (Header, error) {
	return (&checksumReader{source: bufio.NewReaderSize(r, maxHeaderLineBytes), hasher: sha256.New()}).readHeader()
}

// readAndVerify parses the header, passes the body to read, and verifies the checksum.
func readAndVerify(r io.Reader, read func(Header, io.Reader) error) (Header, error) {
	source := &errorTrackingReader{Reader: r}
	in := bufio.NewReaderSize(source, maxHeaderLineBytes)
	body := &checksumReader{source: in, hasher: sha256.New()}
	h, err := body.readHeader()
	if err == nil {
		err = read(h, body)
	}
	unsupported := errors.Is(err, engine.ErrNewerVersion)
	if err == nil || !errors.Is(err, ErrNotBackup) && !errors.Is(err, ErrUnsupportedVersion) {
		// Use the checksum to distinguish corruption from other errors.
		if _, copyErr := io.Copy(io.Discard, body); copyErr != nil {
			err = copyErr
		} else if !body.checksumMatches() {
			err, unsupported = errors.New("checksum mismatch; the file is incomplete or has been modified"), false
		}
	}
	switch {
	case source.err != nil:
		return Header{}, source.err
	case err == nil:
		return h, nil
	case errors.Is(err, ErrNotBackup), errors.Is(err, ErrUnsupportedVersion):
		return Header{}, err
	case unsupported:
		return Header{}, fmt.Errorf("%w (%s): %w", ErrUnsupportedVersion, h.Version, err)
	default:
		return Header{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
}

type errorTrackingReader struct {
	io.Reader
	err error
}

func (r *errorTrackingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// checksumReader is a reader that hashes its input and stops before the trailing checksum.
type checksumReader struct {
	source *bufio.Reader
	hasher hash.Hash
}

// Read implements io.Reader.
func (r *checksumReader) Read(p []byte) (int, error) {
	ahead, err := r.source.Peek(min(len(p), maxHeaderLineBytes-sha256.Size) + sha256.Size)
	if len(ahead) <= sha256.Size {
		if err == nil || len(p) == 0 {
			return 0, nil
		}
		return 0, err // io.EOF, or the reader's own error
	}
	n := copy(p, ahead[:len(ahead)-sha256.Size])
	r.hasher.Write(p[:n])
	_, err = r.source.Discard(n)
	return n, err
}

func (r *checksumReader) checksumMatches() bool {
	rest, _ := r.source.Peek(sha256.Size + 1)
	return bytes.Equal(rest, r.hasher.Sum(nil))
}

func (r *checksumReader) readLine() (string, error) {
	ahead, _ := r.source.Peek(maxHeaderLineBytes)
	end := bytes.IndexByte(ahead, '\n')
	if end < 0 {
		return "", errors.New("header is truncated")
	}
	r.hasher.Write(ahead[:end+1])
	text := string(ahead[:end])
	_, err := r.source.Discard(end + 1)
	return text, err
}

func (r *checksumReader) readHeader() (h Header, err error) {
	if start, _ := r.source.Peek(len(fileMagic)); string(start) != fileMagic {
		if len(start) > 0 && strings.HasPrefix(fileMagic, string(start)) {
			return h, errors.New("first line is truncated")
		}
		return h, ErrNotBackup
	}
	first, err := r.readLine()
	if err != nil {
		return h, err
	}
	fileVersion, err := strconv.Atoi(first[len(fileMagic):])
	if err != nil {
		return h, fmt.Errorf("invalid format version: %w", err)
	}
	text, err := r.readLine()
	if err == nil {
		err = json.Unmarshal([]byte(text), &h)
	}
	if fileVersion != formatVersion {
		return h, fmt.Errorf("%w: written by %s in format %d, but this binary requires %d; restore it with the version that wrote it",
			ErrUnsupportedVersion, h.Version, fileVersion, formatVersion)
	}
	return h, err
}
