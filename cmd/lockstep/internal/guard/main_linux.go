package guard

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"
	"unsafe"
)

// guardName is the guard's argv[0], which init uses to detect that it is running as the guard.
const guardName = "lockstep-guard"

const (
	// pollInterval is how often the guard checks the clocks if boot-time timers are unavailable.
	pollInterval = 100 * time.Millisecond
	// signalWindow is the expected maximum delay between lockstep and the guard receiving the same
	// broadcast signal from a terminal or service manager.
	signalWindow = 50 * time.Millisecond
	// pollsPerWindow is how many times the guard polls during signalWindow after the main process exits.
	pollsPerWindow = 5
)

// init takes over the process if it was launched by Start, and never returns in that case.
//
// Running from init avoids initializing the rest of the binary, which would cost more than the guard
// itself. Go initializes packages in dependency order and then by import path, so this package must
// keep its dependencies minimal in order to run early.
func init() {
	switch {
	case len(os.Args) < 3:
	case os.Args[0] == guardName:
		// Pdeathsig kills the command when the thread that started it exits, so we must start it from a
		// thread that lives as long as the process. Go always runs init on the main thread.
		os.Exit(guard(os.Args[1:]))
	case os.Args[0] == deputyName:
		os.Exit(deputy(os.Args[2]))
	case os.Args[0] == adoptName:
		adopt(os.Args[1], os.Args[2:])
	}
}

// setup is the configuration that lockstep passes to the guard on the command line.
type setup struct {
	// requests and reports are pipe file descriptors. They use high numbers to avoid colliding with
	// descriptors that the command inherits.
	requests, reports int
	// grace, stopGrace, killDaemons and scratch are copied from Spec.
	grace       time.Duration
	stopGrace   time.Duration
	killDaemons bool
	scratch     string
	// program is the path to the lockstep executable.
	program string
}

// arguments encodes the guard's command line. The caller appends the command's arguments.
func (s setup) arguments(path string) []string {
	return []string{
		guardName, strconv.Itoa(s.requests), strconv.Itoa(s.reports), strconv.Itoa(int(s.grace / time.Millisecond)),
		strconv.Itoa(int(s.stopGrace / time.Millisecond)), s.scratch, s.program, strconv.FormatBool(s.killDaemons), path,
	}
}

// parse decodes the guard's command line, excluding argv[0], and returns the command's path and arguments.
func (s *setup) parse(arguments []string) (rest []string, err error) {
	if len(arguments) < 9 {
		return nil, syscall.EINVAL
	}
	var grace, stopGrace int
	for i, n := range []*int{&s.requests, &s.reports, &grace, &stopGrace} {
		*n, err = strconv.Atoi(arguments[i])
		if err != nil {
			return nil, err
		}
	}
	s.grace = time.Duration(grace) * time.Millisecond
	s.stopGrace = time.Duration(stopGrace) * time.Millisecond
	s.scratch = arguments[4]
	s.program = arguments[5]
	s.killDaemons, err = strconv.ParseBool(arguments[6])
	return arguments[7:], err
}

// guard runs the command. It kills all of the command's processes when the deadline passes, lockstep
// exits, or the main process exits. The guard's exit code is unused.
func guard(arguments []string) int {
	prctl(syscall.PR_SET_NAME, uintptr(unsafe.Pointer(unsafe.StringData(guardName+"\x00"))))
	var s setup
	command, err := s.parse(arguments)
	if err != nil {
		return 1
	}
	syscall.CloseOnExec(s.requests)
	syscall.CloseOnExec(s.reports)
	requests, reports := os.NewFile(uintptr(s.requests), "orders"), os.NewFile(uintptr(s.reports), "reports")
	g := &supervisor{setup: s, reports: reports, requests: make(chan request), exits: make(chan struct{}), signals: make(chan os.Signal, 16)}
	// Caught signals revert to their default action in the command, while ignored signals remain ignored.
	signal.Notify(g.signals, ForwardedSignals()...)
	// Job control must not suspend the guard, or it could miss the deadline.
	for _, s := range suspending {
		if !ignored(s.(syscall.Signal)) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	first, err := receiveRequest(requests)
	if err != nil {
		return 1 // lockstep exited before the command started
	}
	g.until = first.until
	if err := g.start(command[0], command[1:]); err != nil {
		var errno syscall.Errno
		errors.As(err, &errno)
		_ = report{failed, uint32(errno)}.send(reports)
		return 1
	}
	g.detach()
	_ = report{started, uint32(g.command.first)}.send(reports) // listen detects if lockstep has exited
	go g.listen(requests)
	go g.wait()
	return g.run()
}

// isStopSignal reports whether a signal asks the command to stop.
func isStopSignal(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// supervisor is the state of the guard process. It is only modified by the run goroutine.
type supervisor struct {
	setup
	command tree
	until   deadline
	alarm   *alarm
	// killed is set once the guard has killed the command at the deadline. stopRequested is set if
	// lockstep sent a stop signal while the main process was running.
	killed        bool
	stopRequested bool
	reports       io.Writer
	// requests receives requests from lockstep. It is closed when lockstep exits.
	requests chan request
	// exits is closed when the main process exits.
	exits   chan struct{}
	signals chan os.Signal

	// These arrays are indexed by signal number. received holds the time at which the guard last received the
	// signal. relays holds the time at which to forward it to the command, if only lockstep has received it.
	received, relays [32]time.Time
	// stopSignal is the most recent stop signal, or 0.
	stopSignal syscall.Signal
	// ended is the time at which the main process exited, and polls counts the timer wakeups since then.
	ended time.Time
	polls int
}

// start starts the command's main process.
func (g *supervisor) start(path string, args []string) error {
	prctl(prSetChildSubreaper, 1)
	session, err := getsid()
	if err != nil {
		return err
	}
	g.command = tree{adopter: os.Getpid(), session: session, daemons: g.killDaemons}
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if !hasTable() {
		g.command.group, attr.Setpgid = true, true
	}
	if os.Getenv(listenPID) == strconv.Itoa(os.Getppid()) {
		args = append([]string{adoptName, path}, args...)
		path = g.program
	}
	g.command.first, err = start(path, args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attr})
	return err
}

// suspending lists the job-control stop signals.
var suspending = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}

// detach disconnects the guard from the terminal and closes its copies of the command's file descriptors.
func (g *supervisor) detach() {
	if g.killDaemons {
		_, _ = syscall.Setsid() // the deputy forwards the process group's signals from now on
	}
	signal.Ignore(append(suspending, syscall.SIGPIPE)...)
	null, err := syscall.Open(os.DevNull, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return // not fatal: the files remain open until the guard exits
	}
	for fd := range 3 {
		_ = syscall.Dup3(null, fd, 0)
	}
	_ = syscall.Close(null)
	for fd := 3; fd < firstOwnFD; fd++ {
		if flags, err := fcntl(fd, syscall.F_GETFD, 0); err == nil && flags&syscall.FD_CLOEXEC == 0 {
			_ = syscall.Close(fd)
		}
	}
}

func (g *supervisor) listen(requests io.Reader) {
	defer close(g.requests)
	for {
		o, err := receiveRequest(requests)
		if err != nil {
			return
		}
		g.requests <- o
	}
}

// wait reaps child processes until the main process exits. It leaves the main process unreaped so that
// its PID cannot be reused.
func (g *supervisor) wait() {
	defer close(g.exits)
	for {
		pid, err := anyEnded()
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || pid == g.command.first {
			return
		}
		_, _ = syscall.Wait4(pid, nil, 0, nil)
	}
}

func (g *supervisor) run() int {
	var fired chan struct{}
	g.alarm = newAlarm()
	if g.alarm != nil {
		fired = g.alarm.fired
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	exits := g.exits
	for {
		select {
		case o, ok := <-g.requests:
			if !ok {
				g.command.kill()
				_ = os.RemoveAll(g.scratch) // best effort
				return 1
			}
			g.handleRequest(o)
		case sig := <-g.signals:
			g.handleSignal(sig.(syscall.Signal))
		case <-exits:
			exits = nil
			g.ended, g.polls = time.Now(), 0
		case <-fired:
		case <-timer.C:
			g.polls++
		}
		if exits == nil && g.mayFinish() {
			return g.finish()
		}
		timer.Reset(g.check())
	}
}

// handleRequest executes a request from lockstep.
func (g *supervisor) handleRequest(o request) {
	switch {
	case o.keep != 0:
		g.command.keep(o.keep)
	case o.signal == 0:
		g.until = o.until
	case !o.relayed:
		g.stopRequested = g.stopRequested || isStopSignal(o.signal) && g.command.running()
		if g.stopRequested {
			g.grace = max(g.grace, g.stopGrace)
		}
		g.send(o.signal)
	default:
		offset, _ := o.until.left()
		if arrived := time.Now().Add(offset); arrived.Sub(g.received[o.signal]) > 2*signalWindow {
			g.relays[o.signal] = time.Now().Add(signalWindow)
		}
	}
}

// handleSignal records a signal received by the guard. These signals come from the terminal or were
// sent to the whole group or service, so the command has received them too.
func (g *supervisor) handleSignal(sig syscall.Signal) {
	g.received[sig], g.relays[sig] = time.Now(), time.Time{}
	if isStopSignal(sig) {
		g.beginStop(sig)
	}
}

// send sends a signal to the command.
func (g *supervisor) send(sig syscall.Signal) {
	told := g.command.signal(sig)
	if isStopSignal(sig) {
		g.command.keep(told...) // otherwise a process orphaned by the signal could be mistaken for a daemon
		g.beginStop(sig)
	}
}

// beginStop records a stop signal and resumes any suspended processes so that they can handle it.
func (g *supervisor) beginStop(sig syscall.Signal) {
	g.stopSignal = sig
	g.command.signal(syscall.SIGCONT)
}

// check relays due signals and enforces the deadline. It returns the time until the next check.
func (g *supervisor) check() time.Duration {
	next := time.Hour
	for sig, at := range g.relays {
		if at.IsZero() {
			continue
		}
		if left := time.Until(at); left > 0 {
			next = min(next, left)
			continue
		}
		g.relays[sig] = time.Time{}
		g.send(syscall.Signal(sig))
	}
	if !g.ended.IsZero() {
		next = min(next, signalWindow/pollsPerWindow)
	}
	if g.killed {
		return next
	}
	mono, boot := g.until.left()
	if min(mono, boot) <= 0 {
		g.killed = true
		g.command.kill()
		return next
	}
	next = min(next, mono) // Go timers use the monotonic clock
	if !g.alarm.set(g.until.boot) {
		next = min(next, boot, pollInterval)
	}
	return max(next, time.Millisecond)
}

// mayFinish reports whether the remaining processes can be killed now that the main process has exited. After a
// stop signal, it allows the grace period if any process may still be handling the signal. Otherwise it waits
// briefly, in case the main process was terminated by a signal that has not reached the guard yet.
func (g *supervisor) mayFinish() bool {
	if isOnlyChild(g.command.first) {
		return true
	}
	others := g.command.members()
	if len(others) == 0 && time.Since(g.ended) < signalWindow/2 {
		return false // lockstep may still ask us to track another process
	}
	if len(others) == 0 || g.killed || time.Since(g.ended) > max(g.grace, signalWindow) {
		return true
	}
	if g.stopSignal == 0 {
		// Count polls, because a slow scan or a stall can use up the window before the signal is read.
		return g.polls >= pollsPerWindow
	}
	return !slices.ContainsFunc(others, func(pid int) bool { return pid > 0 && handles(pid, g.stopSignal) })
}

// finish kills any remaining processes and reports the exit status.
func (g *supervisor) finish() int {
	if !isOnlyChild(g.command.first) {
		g.command.kill()
	}
	ws, err := reap(g.command.first)
	if err != nil {
		return 1
	}
	last := report{ended, uint32(ws)}
	switch {
	// Check the status too: on a busy machine, the guard can wake up late for a command that exited in time.
	case g.killed && ws.Signaled() && ws.Signal() == syscall.SIGKILL:
		last.kind = timedOut
	case g.stopRequested:
		last.kind = stoppedOnRequest
	}
	_ = last.send(g.reports)
	// Resume lockstep so that it can release the lock. It may be suspended with no shell left to resume it.
	_ = syscall.Kill(os.Getppid(), syscall.SIGCONT)
	return 0
}
