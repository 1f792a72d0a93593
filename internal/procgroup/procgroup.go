//go:build unix

// Package procgroup starts processes in separate process groups and ends whole groups. As far as
// the system allows, no child outlives the process that started it.
package procgroup

import (
	"errors"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Spec is a process for Start or Fork.
type Spec struct {
	// Path is the executable. Args are its arguments, including the program's name.
	Path string
	Args []string
	Dir  string
	// Env must name each variable once, because programs read the first of two values.
	Env []string
	// Files are standard input, output and error.
	Files [3]*os.File
}

// Group is a process that leads its process group.
type Group struct {
	pid   int
	exits chan Status
}

// Status is a change of the group's leader: it exited, was ended by a signal, or was stopped.
type Status struct {
	ws syscall.WaitStatus
}

// Stopped reports whether the leader was stopped and can be continued.
func (s Status) Stopped() bool { return s.ws.Stopped() }

// Code returns the exit code, or 128 + n if signal n ended the process.
func (s Status) Code() int {
	if s.ws.Signaled() {
		return 128 + int(s.ws.Signal())
	}
	return s.ws.ExitStatus()
}

// Start starts a process as the leader of a new group. On Linux, the process is killed when this
// process ends for any reason.
func Start(spec Spec) (*Group, error) {
	g := &Group{exits: make(chan Status, 1)}
	started := make(chan error)
	go func() {
		// The kernel ties the death signal to the thread that started the child, not to the
		// process, so this thread must live until the child has ended.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		var err error
		g.pid, err = Fork(spec)
		started <- err
		if err == nil {
			g.wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return g, nil
}

// Fork starts a process as the leader of a new group, without waiting for it. On Linux, the process
// is killed when the calling thread ends.
func Fork(spec Spec) (pid int, err error) {
	attr := attributes()
	attr.Setpgid = true
	pid, err = syscall.ForkExec(spec.Path, spec.Args, &syscall.ProcAttr{
		Dir: spec.Dir, Env: spec.Env, Sys: attr,
		Files: []uintptr{spec.Files[0].Fd(), spec.Files[1].Fd(), spec.Files[2].Fd()},
	})
	if err != nil {
		return 0, &os.PathError{Op: "start", Path: spec.Path, Err: err}
	}
	return pid, nil
}

// wait reports when the leader stops or ends. A later status replaces a stop that has not been
// received.
func (g *Group) wait() {
	defer close(g.exits)
	for {
		var ws syscall.WaitStatus
		_, err := syscall.Wait4(g.pid, &ws, unix.WUNTRACED, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil {
			return
		}
		select {
		case <-g.exits:
		default:
		}
		g.exits <- Status{ws}
		if !ws.Stopped() {
			return
		}
	}
}

// Changes delivers each change of the leader's status, and is closed after the leader has ended.
func (g *Group) Changes() <-chan Status { return g.exits }

// Pid returns the process ID of the leader, which is also the ID of the group.
func (g *Group) Pid() int { return g.pid }

// Signal sends sig to every process of the group. It returns nil if the group no longer exists.
func (g *Group) Signal(sig syscall.Signal) error { return Signal(g.pid, sig) }

// Signal sends sig to every process of a group. It returns nil if the group no longer exists.
func Signal(group int, sig syscall.Signal) error {
	if err := syscall.Kill(-group, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		return &os.SyscallError{Syscall: "kill", Err: err}
	}
	return nil
}

// Kill ends every process of the group at once, including stopped ones.
func (g *Group) Kill() error { return g.Signal(syscall.SIGKILL) }
