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

	_ "lockstep/cmd/lockstep/internal/sigignore" // the guard ignores the same signals
)

// guardName is the name of the guard in process lists. init recognizes the guard's process by it.
const guardName = "lockstep-guard"

const (
	// pollInterval is how often the guard reads the clocks if it has no alarm.
	pollInterval = 100 * time.Millisecond
	// signalWindow is the time within which lockstep and the guard both receive a signal that was sent to all processes of a
	// terminal or service.
	signalWindow = 50 * time.Millisecond
)

// init does the guard's work in a process that Start has started, and does not return there. Elsewhere it does nothing.
//
// Initializing the rest of the program would cost more than all of the guard's work. Go initializes
// packages by their imports, and then by their paths. So this package comes before nearly all others, as long as it
// imports only packages with few dependencies.
func init() {
	switch {
	case len(os.Args) < 3:
	case os.Args[0] == guardName:
		// The kernel ties the command's death signal to the thread that started it, so this thread must
		// live as long as the process. During initialization, Go stays on the main thread.
		os.Exit(guard(os.Args[1:]))
	case os.Args[0] == deputyName:
		os.Exit(deputy(os.Args[2]))
	case os.Args[0] == adoptName:
		adopt(os.Args[1], os.Args[2:])
	}
}

// setup is what lockstep tells the guard before it starts the command.
type setup struct {
	// requests and reports are file descriptors. They are high, so that the command gets all files that
	// lockstep's caller has opened for it.
	requests, reports int
	// grace is how long the command's other processes may take to stop after its first one has.
	grace time.Duration
	// killDaemons is Spec.KillDaemons.
	killDaemons bool
	// scratch is a directory to remove if lockstep is killed, or empty.
	scratch string
	// program is the path of this program.
	program string
}

// arguments returns the guard's arguments before those of the command at path.
func (s setup) arguments(path string) []string {
	return []string{
		guardName, strconv.Itoa(s.requests), strconv.Itoa(s.reports), strconv.Itoa(int(s.grace / time.Millisecond)), s.scratch, s.program,
		strconv.FormatBool(s.killDaemons), path,
	}
}

// parse reads the result of arguments, without the guard's name. It returns the rest: the command's path and arguments.
func (s *setup) parse(arguments []string) (rest []string, err error) {
	if len(arguments) < 8 {
		return nil, syscall.EINVAL
	}
	var grace int
	for i, n := range []*int{&s.requests, &s.reports, &grace} {
		*n, err = strconv.Atoi(arguments[i])
		if err != nil {
			return nil, err
		}
	}
	s.grace = time.Duration(grace) * time.Millisecond
	s.scratch = arguments[3]
	s.program = arguments[4]
	s.killDaemons, err = strconv.ParseBool(arguments[5])
	return arguments[6:], err
}

// guard runs the command. It kills the command at the deadline, when lockstep is gone, and after the
// command's first process has ended. No process reads its exit code.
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
	// A caught signal has its usual effect on the command; an ignored one stays ignored.
	signal.Notify(g.signals, ForwardedSignals()...)
	// The guard is never suspended with its terminal's job, or it could not kill the command at the deadline.
	for _, s := range suspending {
		if !ignored(s.(syscall.Signal)) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	first, err := receiveRequest(requests)
	if err != nil {
		return 1 // lockstep ended before the command started
	}
	g.until = first.until
	if err := g.start(command[0], command[1:]); err != nil {
		var errno syscall.Errno
		errors.As(err, &errno)
		_ = report{failed, uint32(errno)}.send(reports)
		return 1
	}
	g.detach()
	_ = report{started, uint32(g.command.first)}.send(reports) // if lockstep is gone, listen notices it as well
	go g.listen(requests)
	go g.wait()
	return g.run()
}

// isStopSignal reports whether a signal asks the command to stop.
func isStopSignal(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// supervisor is the state of the guard process. Only the goroutine of run changes it.
type supervisor struct {
	setup
	command tree
	until   deadline
	alarm   *alarm
	// killed: the deadline passed, and the guard killed what was left of the command. stopRequested: lockstep told the command to
	// stop before its first process had ended.
	killed        bool
	stopRequested bool
	reports       io.Writer
	// requests delivers the requests of lockstep, and is closed when lockstep is gone.
	requests chan request
	// exits is closed when the command's first process has ended.
	exits   chan struct{}
	signals chan os.Signal

	// received is when the guard itself last received each signal. relays has the signals that only
	// lockstep has received so far, with the time at which the command gets them.
	received, relays [32]time.Time
	// stopSignal is the last signal that asked the command to stop, or 0.
	stopSignal syscall.Signal
	// ended is when the command's first process ended.
	ended time.Time
}

// start starts the command's first process.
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

// suspending are the signals with which a terminal suspends a job.
var suspending = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}

// detach isolates the guard: it uses no terminal, and keeps no file open that the command may close.
func (g *supervisor) detach() {
	if g.killDaemons {
		_, _ = syscall.Setsid() // see deputy; it fails only for the leader of a group
	}
	signal.Ignore(append(suspending, syscall.SIGPIPE)...)
	null, err := syscall.Open(os.DevNull, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return // the guard then only keeps the files open until it ends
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

// wait waits for the command's first process without reaping it, and reaps all others. Until the first
// one is reaped, its process ID cannot be reused.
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
				_ = os.RemoveAll(g.scratch) // what is left is harmless
				return 1
			}
			g.handleRequest(o)
		case sig := <-g.signals:
			g.handleSignal(sig.(syscall.Signal))
		case <-exits:
			exits = nil
			g.ended = time.Now()
		case <-fired:
		case <-timer.C:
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
		g.send(o.signal)
	default:
		offset, _ := o.until.left()
		if arrived := time.Now().Add(offset); arrived.Sub(g.received[o.signal]) > 2*signalWindow {
			g.relays[o.signal] = time.Now().Add(signalWindow)
		}
	}
}

// handleSignal records a signal that the guard has received. The guard receives a signal from the terminal, or one
// that was sent to a whole group or service, together with the command.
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
		g.command.keep(told...) // one whose parent dies of the signal would look like a daemon
		g.beginStop(sig)
	}
}

// beginStop records that the command has been asked to stop. A suspended process continues, so that it can act on that.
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
		next = min(next, signalWindow/5)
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
	next = min(next, mono) // the timer that waits for next follows the monotonic clock
	if !g.alarm.set(g.until.boot) {
		next = min(next, boot, pollInterval)
	}
	return max(next, time.Millisecond)
}

// mayFinish reports whether the remaining processes may be killed, now that the first one has ended. After a request to
// stop, they get the grace period while one of them may be handling it. The first process may have died of a signal that
// the guard is about to receive.
func (g *supervisor) mayFinish() bool {
	if isOnlyChild(g.command.first) {
		return true
	}
	others := g.command.members()
	if len(others) == 0 && time.Since(g.ended) < signalWindow/2 {
		return false // lockstep may be about to say which processes it keeps
	}
	if len(others) == 0 || g.killed || time.Since(g.ended) > max(g.grace, signalWindow) {
		return true
	}
	if g.stopSignal == 0 {
		return time.Since(g.ended) > signalWindow
	}
	return !slices.ContainsFunc(others, func(pid int) bool { return pid > 0 && handles(pid, g.stopSignal) })
}

// finish kills what the command left running, and reports how the command ended.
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
	// On a busy machine, the guard may wake after the deadline although the command has ended long before.
	case g.killed && ws.Signaled() && ws.Signal() == syscall.SIGKILL:
		last.kind = overdue
	case g.stopRequested:
		last.kind = stoppedOnRequest
	}
	_ = last.send(g.reports)
	// lockstep may be suspended, and its shell gone. It has to continue to release the lock.
	_ = syscall.Kill(os.Getppid(), syscall.SIGCONT)
	return 0
}
