//go:build unix

package guard

import (
	"errors"
	"slices"
	"syscall"
)

// process is an entry of the system's process table.
type process struct {
	pid, parent, session int
	// zombie: the process has ended, and has not been reaped.
	zombie bool
}

// membersIn returns the processes of the table that belong to the command: its first process, all descendants, and
// those whose parents have ended. A daemon is a process that has begun a session of its own and whose parent has ended. It
// belongs to the command only if t.daemons is set. The processes in t.kept always do, with their descendants and the
// sessions that they have begun.
func (t tree) membersIn(table []process) []int {
	children := map[int][]process{}
	for _, p := range table {
		children[p.parent] = append(children[p.parent], p)
	}
	var found []int
	var add func(p process, belongs bool)
	add = func(p process, belongs bool) {
		belongs = belongs || slices.Contains(t.kept, p.pid) || slices.Contains(t.kept, p.session)
		if belongs && !p.zombie {
			found = append(found, p.pid)
		}
		for _, child := range children[p.pid] {
			add(child, belongs)
		}
	}
	for _, p := range children[t.adopter] {
		add(p, t.daemons || p.pid == t.first || p.session == t.session)
	}
	return found
}

// tree finds and signals the processes of one command.
type tree struct {
	// adopter is the process to which the kernel gives children whose parent has ended. first is the command's first
	// process, and session the session in which it started.
	adopter, first, session int
	// daemons is set if the command's daemons belong to it.
	daemons bool
	// group is set if the system has no process table. The command then has a process group of its
	// own, and only that group is reached.
	group bool
	// kept are processes that end with the command: they rely on its locks, or were told to stop.
	kept []int
}

// keep adds processes to kept, and drops those that have ended.
func (t *tree) keep(pids ...int) {
	t.kept = append(slices.DeleteFunc(t.kept, func(pid int) bool {
		return slices.Contains(pids, pid) || syscall.Kill(pid, 0) == syscall.ESRCH
	}), pids...)
}

// members returns the process IDs of the command.
func (t tree) members() []int {
	if t.group {
		if syscall.Kill(-t.first, 0) != nil {
			return nil
		}
		return []int{-t.first}
	}
	table, err := processTable()
	if err != nil {
		return []int{t.first}
	}
	return t.membersIn(table)
}

// running reports whether the command's first process has not ended yet.
func (t tree) running() bool {
	if t.group {
		return syscall.Kill(t.first, 0) == nil
	}
	return slices.Contains(t.members(), t.first)
}

// has reports whether a process belongs to the command.
func (t tree) has(pid int) bool {
	if t.group {
		group, err := syscall.Getpgid(pid)
		return pid > 0 && err == nil && group == t.first
	}
	return slices.Contains(t.members(), pid)
}

// signal sends sig to each process of the command, and returns them.
func (t tree) signal(sig syscall.Signal) []int {
	members := t.members()
	for _, pid := range members {
		_ = syscall.Kill(pid, sig) // it may have ended
	}
	return members
}

// hasForeignProcess reports whether one of the command's processes cannot be signalled, because it belongs to another
// user: sudo(8) starts such processes.
func (t tree) hasForeignProcess() bool {
	return slices.ContainsFunc(t.members(), func(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.EPERM) })
}

// maxPasses bounds how often kill looks for processes that were started while it stopped the others.
const maxPasses = 100

// kill ends all processes of the command. It first stops them, so that none can start another one or
// leave its parent in the meantime.
func (t tree) kill() {
	stopped := map[int]bool{}
	for range maxPasses {
		before := len(stopped)
		for _, pid := range t.members() {
			if !stopped[pid] {
				stopped[pid] = true
				_ = syscall.Kill(pid, syscall.SIGSTOP)
			}
		}
		if len(stopped) == before {
			break
		}
	}
	for pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
