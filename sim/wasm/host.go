package wasm

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"lockstep/sim/host"
)

// maxGuestMemory bounds a guest's memory, in bytes.
const maxGuestMemory = 2 << 30

// Host is a compiled guest that can be run repeatedly. Run is safe for concurrent use, and each call
// uses one CPU core.
type Host struct {
	guest *compiledGuest
}

// CacheDir returns the user's directory for compiled guests, or "" if the user has no cache directory.
func CacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "lockstep-sim")
}

// New compiles a guest, which must be a Go binary for wasip1. The result is cached in cacheDir, if
// set. If ctx is canceled, New returns while compilation continues in the background.
func New(ctx context.Context, guest []byte, cacheDir string) (*Host, error) {
	h, done := new(Host), make(chan error, 1)
	go func() {
		var err error
		h.guest, err = compile(ctx, guest, cacheDir)
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, fmt.Errorf("wasm: failed to compile guest: %w", err)
		}
		return h, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Close frees the compiled guest. All runs must have returned.
func (h *Host) Close() error { return h.guest.close() }

// Run runs the guest once. If the guest exits with a status other than 0, Run returns the Outcome
// so far and an error that wraps host.ErrCrashed.
func (h *Host) Run(ctx context.Context, r host.RunParams) (host.Outcome, error) {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], r.Seed)
	sum := sha256.New()
	s := &virtualOS{
		args:     append([]string{"guest"}, r.Args...),
		stdin:    cmp.Or[io.Reader](r.Stdin, strings.NewReader("")),
		stdout:   io.MultiWriter(sum, cmp.Or(r.Stdout, io.Discard)),
		stderr:   cmp.Or(r.Stderr, io.Discard),
		random:   rand.NewChaCha8(key),
		cancelCh: ctx.Done(),
	}
	err := h.guest.run(ctx, s)
	o := host.Outcome{VirtualTime: s.virtualTime}
	sum.Sum(o.Digest[:0])
	switch {
	case ctx.Err() != nil:
		return o, fmt.Errorf("%w: %w", host.ErrStopped, context.Cause(ctx))
	case s.exitCode != 0:
		return o, fmt.Errorf("%w: exit status %d", host.ErrCrashed, s.exitCode)
	case err != nil && !s.hasExited:
		return o, fmt.Errorf("%w: %w", host.ErrCrashed, err)
	}
	return o, nil
}
