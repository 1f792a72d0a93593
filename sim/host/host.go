// Package host defines the input and outcome of one simulation, and runs simulations as native
// subprocesses. Package wasm runs them in WebAssembly. The two are separate because linking a
// WebAssembly runtime adds several seconds to each binary that imports it.
package host

import (
	"crypto/sha256"
	"errors"
	"io"
	"time"
)

// ErrCrashed is returned if the guest terminates abnormally or exits with a nonzero status.
var ErrCrashed = errors.New("host: the guest crashed")

// ErrStopped is returned by Run if its context is canceled before the guest exits.
var ErrStopped = errors.New("host: the guest was stopped")

// RunParams holds the parameters for a guest run.
type RunParams struct {
	Seed  uint64
	Args  []string
	Stdin io.Reader
	// Stdout receives the guest's output and Stderr receives its log. Only Stdout is included in the digest.
	Stdout, Stderr io.Writer
}

// Outcome is the result of a run.
type Outcome struct {
	// Digest is the hash of the guest's standard output.
	Digest      [sha256.Size]byte
	VirtualTime time.Duration
}
