//go:build unix

package process

import (
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/procgroup"
	"lockstep/linearizability/history"
)

// machine is everything that outlives the processes of one name: a place on the network, and
// for nodes a disk.
type machine struct {
	name  string
	world *Cluster

	// Guarded by world.mu.
	child *procgroup.Process
	// incarnation counts the processes so far.
	incarnation int
	// logged is the length of the log when the current process began.
	logged int64
	paused bool
	// stopping means that the process was asked to stop.
	stopping bool
}

const (
	// stopPatience bounds the time a process may take to stop after SIGSTOP.
	stopPatience = time.Second
	stopLook     = 200 * time.Microsecond
)

// pause freezes the process; world.mu is held.
func (m *machine) pause() {
	if m.child == nil || m.paused {
		return
	}
	m.paused = true
	m.child.Signal(syscall.SIGSTOP)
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
	m.paused = false
	m.world.tell(m.name, history.ProcessResumed, "")
	m.child.Signal(syscall.SIGCONT)
}

// gone forgets the process and returns it; world.mu is held.
func (m *machine) gone() *procgroup.Process {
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
