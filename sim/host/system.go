package host

import (
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"time"
)

const (
	// tick is the virtual time that passes with each reading of the clock, so that a loop that
	// polls the clock terminates.
	tick = 100 * time.Nanosecond
	// startTime is the monotonic clock's reading when a world begins.
	startTime = time.Second
	// epoch is the wall clock's reading when a world begins, as the time since 1970.
	epoch = 1_767_225_600 * time.Second
)

// The results of system calls, with the numbers of WASI.
const (
	success  = 0
	badFile  = 8
	ioFailed = 29
)

// errEnded unwinds a guest whose system has ended it.
var errEnded = errors.New("host: the guest has ended")

// system is the operating system of one guest: a virtual clock, seeded randomness and three streams. It has no files and no sockets.
type system struct {
	args           []string
	stdin          io.Reader
	stdout, stderr io.Writer
	random         *rand.ChaCha8
	over           <-chan struct{}

	elapsed time.Duration
	// ended means that the guest must not go on: it has exited with status, or over is closed.
	ended  bool
	status uint64
}

var le = binary.LittleEndian

// call answers a system call as Go's runtime makes it, and returns its result. memory is all of the guest's. The arguments and the
// layouts are those of WASI preview 1: https://github.com/WebAssembly/WASI/blob/snapshot-01/phases/snapshot/docs.md.
func (s *system) call(name string, memory []byte, arg []uint64) (errno int32) {
	// Every guest keeps reading the clock, so every guest comes by here.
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
	case "poll_oneoff": // without sockets, the guest waits for one timeout only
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

// transfer reads standard input, or writes to one of the two other streams. Go passes one buffer at a time.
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
