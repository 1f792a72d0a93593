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
	magic   = "LOCKSTEP BACKUP "
	version = 7
	// maxLine is the maximum length of each text line.
	maxLine = 1 << 20
)

var (
	// ErrForeign is returned for a file that is not a backup.
	ErrForeign = errors.New("not a Lockstep backup")
	// ErrVersion is returned if the backup format is too old or too new for this binary.
	ErrVersion = errors.New("unsupported backup format")
	// ErrDamaged is returned for a corrupt or truncated file.
	ErrDamaged = errors.New("backup is corrupt")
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
	// LogTime is the value of the replicated clock, in nanoseconds. Saved is the node's wall clock time
	// when the backup was taken.
	LogTime   int64     `json:"log_time_ns"`
	Saved     time.Time `json:"saved"`
	LastToken uint64    `json:"last_token,string"`
	// Node is the node that was backed up, and Version identifies the binary that wrote the backup.
	Node    string `json:"node"`
	Version string `json:"version"`
	// Offline is set if the state comes from the data directory of a stopped node. Otherwise, it
	// contains everything that the cluster had acknowledged when the backup began.
	Offline bool     `json:"offline,omitempty"`
	Members []Member `json:"members"`
	// These fields count the objects of each kind in the backup.
	Sessions uint64 `json:"sessions"`
	Leases   uint64 `json:"leases,omitempty"`
	Locks    uint64 `json:"locks"`
	Grants   uint64 `json:"grants"`
	Values   uint64 `json:"values"`
}

// Member is a member of the cluster.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// Describe fills in the epoch, log time, last token and object counts from v.
func (h *Header) Describe(v *engine.View) {
	c := v.Counts()
	h.Epoch = v.Epoch()
	h.LogTime = int64(v.Time())
	h.LastToken = uint64(v.LastToken())
	h.Sessions = c.Sessions
	h.Leases = c.Leases
	h.Locks = c.Locks
	h.Grants = c.Grants
	h.Values = c.Values
}

// Write writes a backup.
func Write(w io.Writer, h Header, state snapshotfile.Image) error {
	sum := sha256.New()
	to := io.MultiWriter(w, sum)
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(to, "%s%d\n%s\n", magic, version, header); err != nil {
		return err
	}
	if err := snapshotfile.Write(to, h.Index, h.Term, state); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// Read reads a whole backup and verifies it. Its errors wrap ErrForeign, ErrVersion or ErrDamaged, or come
// from r.
func Read(r io.Reader) (Header, *engine.Engine, error) {
	var state *engine.Engine
	h, err := open(r, func(h Header, body io.Reader) error {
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

// Check verifies the checksum of a backup and returns its header. It needs little memory.
func Check(r io.Reader) (Header, error) {
	return open(r, func(Header, io.Reader) error { return nil })
}

// Peek returns the header of a backup without reading or verifying the rest.
func Peek(r io.Reader) (Header, error) {
	return (&summed{in: bufio.NewReaderSize(r, maxLine), sum: sha256.New()}).header()
}

// open parses the header, passes the body to read, and verifies the checksum.
func open(r io.Reader, read func(Header, io.Reader) error) (Header, error) {
	source := &failing{Reader: r}
	in := bufio.NewReaderSize(source, maxLine)
	body := &summed{in: in, sum: sha256.New()}
	h, err := body.header()
	if err == nil {
		err = read(h, body)
	}
	unsupported := errors.Is(err, engine.ErrNewerVersion) || errors.Is(err, engine.ErrObsoleteFormat)
	if err == nil || !errors.Is(err, ErrForeign) && !errors.Is(err, ErrVersion) {
		// Use the checksum to distinguish corruption from other errors.
		if _, failed := io.Copy(io.Discard, body); failed != nil {
			err = failed
		} else if !body.intact() {
			err, unsupported = errors.New("checksum mismatch; the file is incomplete or has been modified"), false
		}
	}
	switch {
	case source.err != nil:
		return Header{}, source.err
	case err == nil:
		return h, nil
	case errors.Is(err, ErrForeign), errors.Is(err, ErrVersion):
		return Header{}, err
	case unsupported:
		return Header{}, fmt.Errorf("%w (%s): %w", ErrVersion, h.Version, err)
	default:
		return Header{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
}

// failing wraps a reader and remembers any error other than io.EOF.
type failing struct {
	io.Reader
	err error
}

func (f *failing) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		f.err = err
	}
	return n, err
}

// summed is a reader that hashes its input and stops before the trailing checksum.
type summed struct {
	in  *bufio.Reader
	sum hash.Hash
}

// Read implements io.Reader.
func (s *summed) Read(p []byte) (int, error) {
	ahead, err := s.in.Peek(min(len(p), maxLine-sha256.Size) + sha256.Size)
	if len(ahead) <= sha256.Size {
		if err == nil || len(p) == 0 {
			return 0, nil
		}
		return 0, err // io.EOF, or the reader's own error
	}
	n := copy(p, ahead[:len(ahead)-sha256.Size])
	s.sum.Write(p[:n])
	_, err = s.in.Discard(n)
	return n, err
}

// intact reports whether the trailing checksum matches.
func (s *summed) intact() bool {
	rest, _ := s.in.Peek(sha256.Size + 1)
	return bytes.Equal(rest, s.sum.Sum(nil))
}

// line reads a line of text.
func (s *summed) line() (string, error) {
	ahead, _ := s.in.Peek(maxLine)
	end := bytes.IndexByte(ahead, '\n')
	if end < 0 {
		return "", errors.New("header is truncated")
	}
	s.sum.Write(ahead[:end+1])
	text := string(ahead[:end])
	_, err := s.in.Discard(end + 1)
	return text, err
}

func (s *summed) header() (h Header, err error) {
	if start, _ := s.in.Peek(len(magic)); string(start) != magic {
		if len(start) > 0 && strings.HasPrefix(magic, string(start)) {
			return h, errors.New("first line is truncated")
		}
		return h, ErrForeign
	}
	first, err := s.line()
	if err != nil {
		return h, err
	}
	written, err := strconv.Atoi(first[len(magic):])
	if err != nil {
		return h, fmt.Errorf("invalid format version: %w", err)
	}
	text, err := s.line()
	if err == nil {
		err = json.Unmarshal([]byte(text), &h)
	}
	if written < version {
		return h, fmt.Errorf("%w: written by a pre-release build (%s) in format %d, but this binary requires %d; "+
			"restore it with that build, or start a new cluster", ErrVersion, h.Version, written, version)
	}
	if written > version {
		return h, fmt.Errorf("%w: written by a newer version (%s) in format %d, but this binary requires %d; use that version or later",
			ErrVersion, h.Version, written, version)
	}
	return h, err
}
