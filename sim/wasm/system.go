package wasm

import (
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"time"
)

const (
	// tick is how far each clock read advances virtual time, so that busy-wait loops terminate.
	tick = 100 * time.Nanosecond
	// startTime is the initial monotonic time.
	startTime = time.Second
	// epoch is the initial Unix time.
	epoch = 1_767_225_600 * time.Second
)

// WASI error codes.
const (
	success  = 0
	badFile  = 8
	ioFailed = 29
)

// errEnded unwinds the stack of a terminated guest.
var errEnded = errors.New("wasm: guest exited")

// system is a minimal operating system for a guest. It provides a virtual clock, seeded randomness and
// the standard streams, but no files or sockets.
type system struct {
	args           []string
	stdin          io.Reader
	stdout, stderr io.Writer
	random         *rand.ChaCha8
	over           <-chan struct{}

	elapsed time.Duration
	// ended is set once the guest has exited or the run has been canceled.
	ended  bool
	status uint64
}

var le = binary.LittleEndian

// call handles a system call from the Go runtime. memory is the guest's entire linear memory. Arguments and
// layouts follow WASI preview 1: https://github.com/WebAssembly/WASI/blob/snapshot-01/phases/snapshot/docs.md.
func (s *system) call(name string, memory []byte, arg []uint64) (errno int32) {
	// Guests read the clock frequently, so this is a good place to check for cancellation.
	select {
	case <-s.over:
		s.ended = true
	default:
	}
	switch name {
	case "clock_time_get":
		s.elapsed += tick
		start := startTime
		if arg[0] == 0 {
			start = epoch
		}
		le.PutUint64(memory[arg[2]:], uint64(start+s.elapsed))
	case "poll_oneoff": // the guest has no sockets, so it only ever polls a single timer
		const timeoutAt, eventBytes = 24, 32
		s.elapsed += time.Duration(le.Uint64(memory[arg[0]+timeoutAt:]))
		clear(memory[arg[1]:][:eventBytes])
		le.PutUint32(memory[arg[3]:], 1)
	case "random_get":
		_, _ = s.random.Read(memory[arg[0]:][:arg[1]]) // never fails
	case "fd_read", "fd_write":
		return s.transfer(memory, arg)
	case "args_sizes_get":
		le.PutUint32(memory[arg[0]:], uint32(len(s.args)))
		le.PutUint32(memory[arg[1]:], uint32(len(strings.Join(s.args, "\x00"))+1))
	case "args_get":
		pointers, at := memory[arg[0]:][:0], uint32(arg[1])
		for _, a := range s.args {
			pointers = le.AppendUint32(pointers, at)
			at += uint32(copy(memory[at:], a+"\x00"))
		}
	case "environ_sizes_get":
		le.PutUint32(memory[arg[0]:], 0)
		le.PutUint32(memory[arg[1]:], 0)
	case "proc_exit":
		s.ended, s.status = true, arg[0]
	case "sched_yield":
	default:
		return badFile
	}
	return success
}

// transfer reads from stdin or writes to stdout or stderr. The Go runtime only passes one buffer per call.
func (s *system) transfer(memory []byte, arg []uint64) (errno int32) {
	streams := [...]func([]byte) (int, error){s.stdin.Read, s.stdout.Write, s.stderr.Write}
	if arg[0] >= uint64(len(streams)) {
		return badFile
	}
	at, size := le.Uint32(memory[arg[1]:]), le.Uint32(memory[arg[1]+4:])
	n, err := streams[arg[0]](memory[at:][:size])
	if err != nil && !errors.Is(err, io.EOF) {
		return ioFailed
	}
	le.PutUint32(memory[arg[3]:], uint32(n))
	return success
}
