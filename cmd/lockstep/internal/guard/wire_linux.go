package guard

import (
	"io"
	"syscall"
	"time"
)

// The guard and lockstep communicate over two pipes, with messages of fixed size: numbers of 8 bytes.

func send(w io.Writer, numbers ...uint64) error {
	message := make([]byte, 0, 3*8)
	for _, n := range numbers {
		for shift := 0; shift < 64; shift += 8 {
			message = append(message, byte(n>>shift))
		}
	}
	_, err := w.Write(message)
	return err
}

func receive(r io.Reader, numbers ...*uint64) error {
	message := make([]byte, 8*len(numbers))
	_, err := io.ReadFull(r, message)
	for i, b := range message {
		*numbers[i/8] |= uint64(b) << (i % 8 * 8)
	}
	return err
}

// deadline is the time by which the command must be dead, in nanoseconds of two clocks that all
// processes share: the monotonic clock, and the boot-time clock, which also counts suspension. The
// earlier one applies.
type deadline struct{ mono, boot int64 }

// at returns the deadline t. It reads the two clocks first, so that a pause of this process in between makes the
// deadline earlier, and never later.
func at(t time.Time) deadline {
	mono, boot := clock(clockMonotonic), clock(clockBootTime)
	left := int64(time.Until(t))
	return deadline{mono + left, boot + left}
}

// near reports whether two deadlines are practically the same.
func (d deadline) near(o deadline) bool {
	const step = int64(time.Millisecond)
	return max(d.mono-o.mono, o.mono-d.mono, d.boot-o.boot, o.boot-d.boot) <= step
}

// left returns the time until the deadline on each clock. If one is 0 or negative, the deadline has passed.
func (d deadline) left() (mono, boot time.Duration) {
	return time.Duration(d.mono - clock(clockMonotonic)), time.Duration(d.boot - clock(clockBootTime))
}

// request is a message from lockstep to the guard: a new deadline, a signal for the command, or a process to keep.
type request struct {
	until  deadline
	signal syscall.Signal
	// relayed: lockstep received the signal at the time in until. The command may have received it, too.
	relayed bool
	// keep is a process that ends with the command, or 0.
	keep int
}

func (o request) send(w io.Writer) error {
	signal := uint64(o.signal)
	if o.relayed {
		signal |= 1 << 32
	}
	signal |= uint64(o.keep) << 33
	return send(w, uint64(o.until.mono), uint64(o.until.boot), signal)
}

func receiveRequest(r io.Reader) (request, error) {
	var mono, boot, signal uint64
	err := receive(r, &mono, &boot, &signal)
	return request{
		until: deadline{int64(mono), int64(boot)}, signal: syscall.Signal(signal & 0xff), relayed: signal>>32&1 != 0, keep: int(signal >> 33),
	}, err
}

// reportKind is the kind of a report from the guard.
type reportKind uint32

const (
	// started: the command is running; the value is its process ID.
	started reportKind = 1
	// failed: the command could not be started; the value is the errno.
	failed reportKind = 2
	// ended: all processes of the command have ended; the value is the wait status of the first one.
	ended reportKind = 3
	// overdue is like ended, but the guard had killed the command at the deadline.
	overdue reportKind = 4
	// stoppedOnRequest is like ended, but lockstep had told the command to stop.
	stoppedOnRequest reportKind = 5
)

type report struct {
	kind  reportKind
	value uint32
}

func (m report) send(w io.Writer) error { return send(w, uint64(m.kind), uint64(m.value)) }

func receiveReport(r io.Reader) (report, error) {
	var kind, value uint64
	err := receive(r, &kind, &value)
	return report{reportKind(kind), uint32(value)}, err
}
