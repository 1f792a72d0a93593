package guard

import (
	"errors"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

// init takes over the process if it was launched by Start, and never returns in that case.
//
// Running from init avoids initializing the rest of the binary, which would cost more than the guard
// itself. Go initializes packages in dependency order and then by import path, so this package must
// keep its dependencies minimal in order to run early.
func init() {
	switch {
	case len(os.Args) < 3:
	case os.Args[0] == guardProcessName:
		// Pdeathsig kills the command when the thread that started it exits, so we must start it from a
		// thread that lives as long as the process. Go always runs init on the main thread.
		os.Exit(runGuard(os.Args[1:]))
	case os.Args[0] == signalForwarderArgv0:
		os.Exit(runSignalForwarder(os.Args[2]))
	case os.Args[0] == listenPIDShimArgv0:
		execWithListenPID(os.Args[1], os.Args[2:])
	}
}

// guardConfig is the configuration that lockstep passes to the guard on the command line.
type guardConfig struct {
	// requestFD and reportFD are pipe file descriptors. They use high numbers to avoid colliding with
	// descriptors that the command inherits.
	requestFD, reportFD int
	// These six fields are copied from CommandSpec.
	childGracePeriod    time.Duration
	stopGracePeriod     time.Duration
	leftoverGracePeriod time.Duration
	stopSignal          syscall.Signal
	killDaemons         bool
	scratchDir          string
	lockstepPath        string
}

// These are the positions of scratchDir and killDaemons after argv[0]. They must not change, because a nested
// command may be of another release.
const scratchDirArgIndex, killDaemonsArgIndex = 4, 6

// encodeArgs encodes the guard's command line. The caller appends the command's arguments.
func (c guardConfig) encodeArgs(path string) []string {
	millis := func(d time.Duration) string {
		return strconv.FormatInt(int64((d+time.Millisecond-1)/time.Millisecond), 10)
	}
	return []string{
		guardProcessName, strconv.Itoa(c.requestFD), strconv.Itoa(c.reportFD), millis(c.childGracePeriod), millis(c.stopGracePeriod),
		c.scratchDir, c.lockstepPath, strconv.FormatBool(c.killDaemons), millis(c.leftoverGracePeriod), strconv.Itoa(int(c.stopSignal)), path,
	}
}

// parseArgs decodes the guard's command line, excluding argv[0], and returns the command's path and arguments.
func (c *guardConfig) parseArgs(arguments []string) (rest []string, err error) {
	if len(arguments) < 11 {
		return nil, syscall.EINVAL
	}
	number := func(i int) int64 {
		n, parseErr := strconv.ParseInt(arguments[i], 10, 64)
		err = errors.Join(err, parseErr)
		return n
	}
	millis := func(i int) time.Duration { return time.Duration(number(i)) * time.Millisecond }
	*c = guardConfig{
		requestFD: int(number(0)), reportFD: int(number(1)), childGracePeriod: millis(2), stopGracePeriod: millis(3),
		scratchDir: arguments[scratchDirArgIndex], lockstepPath: arguments[5], killDaemons: arguments[killDaemonsArgIndex] == "true",
		leftoverGracePeriod: millis(7), stopSignal: syscall.Signal(number(8)),
	}
	return arguments[9:], err
}

// runGuard runs the command. It kills all of the command's processes when the deadline passes, lockstep
// exits, or the main process exits and the grace period is over. The guard's exit code is unused.
func runGuard(arguments []string) int {
	setProcessName(guardProcessName)
	var s guardConfig
	command, err := s.parseArgs(arguments)
	if err != nil {
		return 1
	}
	syscall.CloseOnExec(s.requestFD)
	syscall.CloseOnExec(s.reportFD)
	requests, reports := os.NewFile(uintptr(s.requestFD), "orders"), os.NewFile(uintptr(s.reportFD), "reports")
	g := &supervisor{
		guardConfig: s, lockstepPID: os.Getppid(), daemons: daemonLog{}, workers: workerLog{}, reportPipe: reports,
		requestCh: make(chan guardRequest), childExitCh: make(chan os.Signal, 1), signalCh: make(chan os.Signal, 16),
	}
	// Caught signals revert to their default action in the command, while ignored signals remain ignored.
	signal.Notify(g.signalCh, ForwardedSignals()...)
	signal.Notify(g.childExitCh, syscall.SIGCHLD)
	if s.stopSignal != 0 { // shells start background jobs with SIGINT ignored, and a script could not trap it
		signal.Notify(make(chan os.Signal, 1), s.stopSignal)
	}
	// Job control must not suspend the guard, or it could miss the deadline.
	for _, s := range jobControlSignals {
		if !isSignalIgnored(s.(syscall.Signal)) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	first, err := receiveRequest(requests)
	if err != nil {
		return 1 // lockstep exited before the command started
	}
	g.killDeadline = first.deadline
	if err := g.startMainProcess(command[0], command[1:]); err != nil {
		var errno syscall.Errno
		errors.As(err, &errno)
		_ = guardReport{kind: reportKindStartFailed, value: uint32(errno)}.send(reports)
		return 1
	}
	g.detachFromTerminal()
	// If lockstep has exited, readRequests detects it.
	_ = guardReport{kind: reportKindStarted, value: uint32(g.processes.mainPID)}.send(reports)
	go g.readRequests(requests)
	return g.run()
}

func (s *supervisor) startMainProcess(path string, args []string) error {
	prctl(prSetChildSubreaper, 1)
	session, err := getsid(0)
	if err != nil {
		return err
	}
	s.processes = processTree{subreaperPID: os.Getpid(), unixSessionID: session, includeDaemons: s.killDaemons}
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if !hasProcessTable() {
		s.processes.useProcessGroup, attr.Setpgid = true, true
	}
	if os.Getenv(listenPIDEnvVar) == strconv.Itoa(os.Getppid()) {
		args = append([]string{listenPIDShimArgv0, path}, args...)
		path = s.lockstepPath
	}
	s.processes.mainPID, err = startProcess(path, args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attr})
	return err
}

// inheritedFDLimit bounds the descriptors that detachFromTerminal checks.
const inheritedFDLimit = 256

var jobControlSignals = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}

// detachFromTerminal disconnects the guard from the terminal and closes its copies of the command's
// file descriptors.
func (s *supervisor) detachFromTerminal() {
	_, _ = syscall.Setsid() // the forwarder relays the process group's signals from now on
	signal.Ignore(append(jobControlSignals, syscall.SIGPIPE)...)
	null, err := syscall.Open(os.DevNull, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return // not fatal: the files remain open until the guard exits
	}
	for fd := range 3 {
		_ = syscall.Dup3(null, fd, 0)
	}
	_ = syscall.Close(null)
	for fd := 3; fd < inheritedFDLimit; fd++ {
		if flags, err := fcntl(fd, syscall.F_GETFD, 0); err == nil && flags&syscall.FD_CLOEXEC == 0 {
			_ = syscall.Close(fd)
		}
	}
}
