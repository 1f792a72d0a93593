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
	// timePerClockRead is how far each clock read advances virtual time, so that busy-wait loops terminate.
	timePerClockRead     = 100 * time.Nanosecond
	initialMonotonicTime = time.Second
	initialUnixTime      = 1_767_225_600 * time.Second
)

// WASI error codes.
const (
	errnoSuccess = 0
	errnoBadFile = 8
	errnoIO      = 29
)

// errGuestExited unwinds the stack of a terminated guest.
var errGuestExited = errors.New("wasm: guest exited")

// virtualOS is a minimal operating system for a guest. It provides a virtual clock, seeded randomness and
// the standard streams, but no files or sockets.
type virtualOS struct {
	args           []string
	stdin          io.Reader
	stdout, stderr io.Writer
	random         *rand.ChaCha8
	cancelCh       <-chan struct{}

	virtualTime time.Duration
	// hasExited is set once the guest has exited or the run has been canceled.
	hasExited bool
	exitCode  uint64
}

var littleEndian = binary.LittleEndian

// handleSyscall handles a system call from the Go runtime. memory is the guest's entire linear
// memory. Arguments and layouts follow WASI preview 1:
// https://github.com/WebAssembly/WASI/blob/snapshot-01/phases/snapshot/docs.md.
func (o *virtualOS) handleSyscall(name string, memory []byte, arg []uint64) (errno int32) {
	// Guests read the clock frequently, so this is a good place to check for cancellation.
	select {
	case <-o.cancelCh:
		o.hasExited = true
	default:
	}
	switch name {
	case "clock_time_get":
		o.virtualTime += timePerClockRead
		start := initialMonotonicTime
		if arg[0] == 0 {
			start = initialUnixTime
		}
		littleEndian.PutUint64(memory[arg[2]:], uint64(start+o.virtualTime))
	case "poll_oneoff": // the guest has no sockets, so it only ever polls a single timer
		const timeoutOffset, eventBytes = 24, 32
		o.virtualTime += time.Duration(littleEndian.Uint64(memory[arg[0]+timeoutOffset:]))
		clear(memory[arg[1]:][:eventBytes])
		littleEndian.PutUint32(memory[arg[3]:], 1)
	case "random_get":
		_, _ = o.random.Read(memory[arg[0]:][:arg[1]]) // never fails
	case "fd_read", "fd_write":
		return o.handleStdio(memory, arg)
	case "args_sizes_get":
		littleEndian.PutUint32(memory[arg[0]:], uint32(len(o.args)))
		littleEndian.PutUint32(memory[arg[1]:], uint32(len(strings.Join(o.args, "\x00"))+1))
	case "args_get":
		pointers, offset := memory[arg[0]:][:0], uint32(arg[1])
		for _, a := range o.args {
			pointers = littleEndian.AppendUint32(pointers, offset)
			offset += uint32(copy(memory[offset:], a+"\x00"))
		}
	case "environ_sizes_get":
		littleEndian.PutUint32(memory[arg[0]:], 0)
		littleEndian.PutUint32(memory[arg[1]:], 0)
	case "proc_exit":
		o.hasExited, o.exitCode = true, arg[0]
	case "sched_yield":
	default:
		return errnoBadFile
	}
	return errnoSuccess
}

// handleStdio reads from stdin or writes to stdout or stderr. The Go runtime only passes one buffer per call.
func (o *virtualOS) handleStdio(memory []byte, arg []uint64) (errno int32) {
	streams := [...]func([]byte) (int, error){o.stdin.Read, o.stdout.Write, o.stderr.Write}
	if arg[0] >= uint64(len(streams)) {
		return errnoBadFile
	}
	offset, size := littleEndian.Uint32(memory[arg[1]:]), littleEndian.Uint32(memory[arg[1]+4:])
	n, err := streams[arg[0]](memory[offset:][:size])
	if err != nil && !errors.Is(err, io.EOF) {
		return errnoIO
	}
	littleEndian.PutUint32(memory[arg[3]:], uint32(n))
	return errnoSuccess
}
