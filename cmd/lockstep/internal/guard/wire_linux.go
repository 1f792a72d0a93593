package guard

import (
	"io"
	"syscall"
	"time"
)

// The guard and lockstep communicate over two pipes, using fixed-size messages made up of 64-bit integers.
// A report is followed by its text.

func writeUint64s(w io.Writer, numbers ...uint64) error {
	message := make([]byte, 0, 3*8)
	for _, n := range numbers {
		for shift := 0; shift < 64; shift += 8 {
			message = append(message, byte(n>>shift))
		}
	}
	_, err := w.Write(message)
	return err
}

func readUint64s(r io.Reader, numbers ...*uint64) error {
	message := make([]byte, 8*len(numbers))
	_, err := io.ReadFull(r, message)
	for i, b := range message {
		*numbers[i/8] |= uint64(b) << (i % 8 * 8)
	}
	return err
}

// dualClockDeadline is the time by which the command must be killed. It is expressed in nanoseconds on two
// system-wide clocks: the monotonic clock, and the boot-time clock, which includes system suspend. The
// deadline expires as soon as either clock reaches it.
type dualClockDeadline struct{ monotonicNanos, bootTimeNanos int64 }

// newDualClockDeadline converts t to a deadline. It reads the system clocks first, so that a pause
// between the reads can only make the deadline earlier.
func newDualClockDeadline(t time.Time) dualClockDeadline {
	mono, boot := readClock(clockMonotonic), readClock(clockBootTime)
	left := int64(time.Until(t))
	return dualClockDeadline{mono + left, boot + left}
}

func (d dualClockDeadline) isWithinMillisecond(other dualClockDeadline) bool {
	const step = int64(time.Millisecond)
	return max(d.monotonicNanos-other.monotonicNanos, other.monotonicNanos-d.monotonicNanos,
		d.bootTimeNanos-other.bootTimeNanos, other.bootTimeNanos-d.bootTimeNanos) <= step
}

// timeRemaining returns the time until the deadline on each clock. If one is 0 or negative, the
// deadline has passed.
func (d dualClockDeadline) timeRemaining() (mono, boot time.Duration) {
	return time.Duration(d.monotonicNanos - readClock(clockMonotonic)), time.Duration(d.bootTimeNanos - readClock(clockBootTime))
}

// guardRequest is a message from lockstep to the guard. It updates the deadline, signals the command, or
// registers a process to be killed with the command.
type guardRequest struct {
	deadline dualClockDeadline
	signal   syscall.Signal
	// isRelayedSignal is set for a forwarded signal, which the command may also have received directly. In
	// that case, deadline is the time when lockstep received it.
	isRelayedSignal bool
	// pidToTrack is the PID of a process to kill with the command, or 0.
	pidToTrack int
}

func (req guardRequest) send(w io.Writer) error {
	signal := uint64(req.signal)
	if req.isRelayedSignal {
		signal |= 1 << 32
	}
	signal |= uint64(req.pidToTrack) << 33
	return writeUint64s(w, uint64(req.deadline.monotonicNanos), uint64(req.deadline.bootTimeNanos), signal)
}

func receiveRequest(r io.Reader) (guardRequest, error) {
	var mono, boot, signal uint64
	err := readUint64s(r, &mono, &boot, &signal)
	return guardRequest{
		deadline: dualClockDeadline{int64(mono), int64(boot)}, signal: syscall.Signal(signal & 0xff),
		isRelayedSignal: signal>>32&1 != 0, pidToTrack: int(signal >> 33),
	}, err
}

type reportKind uint32

const (
	// reportKindStarted means that the command is running. The value is its PID.
	reportKindStarted reportKind = 1
	// reportKindStartFailed means that the command could not be started. The value is the errno.
	reportKindStartFailed reportKind = 2
	// reportKindExited means that all processes have exited. The value is the main process's wait status.
	reportKindExited reportKind = 3
	// reportKindTimedOut is like reportKindExited, but the guard killed the command at the deadline.
	reportKindTimedOut reportKind = 4
	// reportKindStoppedOnRequest is like reportKindExited, but lockstep sent a stop signal first.
	reportKindStoppedOnRequest reportKind = 5
	// reportKindAwaitingLeftovers means that the main process has exited, and others have time to finish.
	reportKindAwaitingLeftovers reportKind = 6
	// reportKindStoppedLeftovers means that the guard is stopping the processes that the text describes.
	reportKindStoppedLeftovers reportKind = 7
	// reportKindSurvivors means that the processes that the text describes are still running after SIGKILL.
	reportKindSurvivors reportKind = 8
)

// guardReport is a message from the guard to lockstep. Each kind is sent at most once, so the guard never
// blocks on a full pipe.
type guardReport struct {
	kind  reportKind
	value uint32
	text  string
}

func (r guardReport) send(w io.Writer) error {
	if err := writeUint64s(w, uint64(r.kind), uint64(r.value), uint64(len(r.text))); err != nil || r.text == "" {
		return err
	}
	_, err := io.WriteString(w, r.text)
	return err
}

func receiveReport(r io.Reader) (guardReport, error) {
	var kind, value, length uint64
	if err := readUint64s(r, &kind, &value, &length); err != nil {
		return guardReport{}, err
	}
	text := make([]byte, length)
	_, err := io.ReadFull(r, text)
	return guardReport{reportKind(kind), uint32(value), string(text)}, err
}
