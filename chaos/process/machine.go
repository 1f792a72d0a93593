//go:build unix

package process

import (
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/cmd/procgroup"
	"lockstep/internal/probe/control"
	"lockstep/linearizability/history"
	"lockstep/transport/clocks/skewed"
)

// machine is everything that outlives the processes of one name: a place on the network, clocks,
// and for nodes a disk.
type machine struct {
	name  string
	world *Cluster
	page  *control.Page

	// Guarded by world.mu.
	child *procgroup.Process
	// incarnation counts the processes so far.
	incarnation int
	// logged is the length of the log when the current process began.
	logged int64
	paused bool
	// suspendedAt is when the machine was suspended; negative if it is not suspended.
	suspendedAt time.Duration
	// stopping means that the process was asked to stop.
	stopping bool
}

func newMachine(w *Cluster, name string) (machine, error) {
	c := w.plan.Clock(name)
	page, err := control.Create(w.path("control", name), w.began, control.Clock{
		Rate: skewed.Million + int64(c.Rate), Wall: w.wall + c.Wall,
	})
	return machine{name: name, world: w, page: page, suspendedAt: -1}, err
}

const (
	// stopPatience bounds the time a process may take to stop after SIGSTOP.
	stopPatience = time.Second
	stopLook     = 200 * time.Microsecond
)

// pause freezes the process; world.mu is held.
func (m *machine) pause(how fault.Pausing) {
	if m.child == nil || m.paused {
		return
	}
	m.paused = true
	m.child.Signal(syscall.SIGSTOP)
	if how == fault.PauseMachine {
		// The process must stop before its clocks do, so that it cannot read a stopped clock.
		awaitStop(m.child, m.world.clock)
		m.suspendedAt = m.world.Now()
	}
	m.world.tell(m.name, history.ProcessPaused, "")
}

// awaitStop waits until the operating system has stopped the process.
func awaitStop(c *procgroup.Process, clock clockwork.Clock) {
	for waited := time.Duration(0); !stopped(c.Pid()) && waited < stopPatience; waited += stopLook {
		clock.Sleep(stopLook)
	}
}

// resume continues the process; world.mu is held.
func (m *machine) resume() {
	if m.child == nil || !m.paused {
		return
	}
	m.wake()
	m.paused = false
	m.world.tell(m.name, history.ProcessResumed, "")
	m.child.Signal(syscall.SIGCONT)
}

// wake restarts the clocks that stood still.
func (m *machine) wake() {
	if m.suspendedAt < 0 {
		return
	}
	from := m.suspendedAt
	m.suspendedAt = -1
	m.page.SetClock(func(now time.Duration, before control.Clock) control.Clock {
		return control.Clock(skewed.Setting(before).Slept(from, now))
	})
}

// gone forgets the process and returns it; world.mu is held.
func (m *machine) gone() *procgroup.Process {
	m.wake()
	c := m.child
	m.child, m.paused, m.stopping = nil, false, false
	return c
}

// kill ends the process at once and records why; world.mu is held.
func (m *machine) kill(why string) {
	if m.child == nil {
		return
	}
	m.gone().Kill()
	m.world.tell(m.name, history.ProcessCrashed, why)
}

// end ends the process because the run is over, without recording that; world.mu is held.
func (m *machine) end() {
	if m.child != nil {
		m.gone().Kill()
	}
}

func (m *machine) setRate(rate int64) {
	m.page.SetClock(func(now time.Duration, before control.Clock) control.Clock {
		if m.suspendedAt >= 0 {
			// The clock stands still until the machine wakes up, and then continues at the new
			// rate.
			now = m.suspendedAt
		}
		return control.Clock(skewed.Setting(before).Turned(now, rate))
	})
}

func (m *machine) jumpWall(by time.Duration) {
	m.page.SetClock(func(_ time.Duration, before control.Clock) control.Clock {
		before.Wall += by
		return before
	})
}
