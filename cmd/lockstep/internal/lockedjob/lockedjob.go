//go:build unix

package lockedjob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"lockstep/cmd/lockstep/internal/guard"
)

// GrantValidity is the part of *client.Grant that Run uses.
type GrantValidity interface {
	// Held reports whether the grant is currently safe to use.
	Held() bool
	// HeldUntil returns when the grant expires unless it is renewed.
	HeldUntil() time.Time
	// Context returns a context that is canceled when the grant is no longer valid.
	Context() context.Context
}

// Command describes the command to run. Use LookPath to resolve its Path. Run overwrites its grace
// periods.
type Command = guard.CommandSpec

// Config controls how Run supervises the command.
type Config struct {
	// ValidityWindow is how long the grant is valid after each renewal.
	ValidityWindow time.Duration
	// Notef prints a message for the user. It is only called from Run's goroutine.
	Notef func(format string, args ...any)
	// DescribeLoss returns a user-facing explanation of why the grant is about to expire.
	DescribeLoss func() string
	// RevokedCh, if not nil, is closed when the lock is revoked. Run then sends SIGTERM, followed by
	// SIGKILL after RevokeGrace.
	RevokedCh   <-chan struct{}
	RevokeGrace time.Duration
	// LeftoverGrace is how long to wait for the processes that the command leaves running when it exits. If
	// any must then be stopped, a command that succeeded fails with ExitLeftoversStopped. If it is
	// zero, they are killed at once and the outcome is not affected.
	LeftoverGrace time.Duration
	// DescribeRevocation, if not nil, overrides the default revocation message.
	DescribeRevocation func() string
	// OnBeforeStop, if not nil, runs in a separate goroutine on the first SIGTERM, SIGINT or SIGQUIT, and
	// delays forwarding these signals until it returns. Other signals, such as SIGHUP, do not trigger it
	// because servers often keep running after them.
	OnBeforeStop func()
	// OnSurvivors, if not nil, is called after Run has named processes that it cannot kill and must wait for.
	OnSurvivors func()
	// OnStarted, if not nil, is called once the command has started. Its argument reports whether a
	// process belongs to the command.
	OnStarted func(has func(pid int, track bool) bool)
}

// MaxGracePeriod returns the longest time between SIGTERM and SIGKILL, whether the grant is expiring or revoked.
// Child processes get this long to stop even if the main process exits first. After a signal from
// outside, such as Ctrl-C, they only get RevokeGrace.
func (c Config) MaxGracePeriod() time.Duration {
	p := newStopSchedule(c.ValidityWindow)
	return max(c.RevokeGrace, p.sigtermMargin-p.sigkillMargin)
}

// LookPath searches for an executable the way a shell would, and returns a NotFoundError or
// ErrNotExecutable on failure. It also checks that a script's interpreter exists, so that a
// misconfigured host does not consume a run ID.
func LookPath(name string) (string, error) {
	path, err := findExecutable(name)
	if err != nil {
		return "", err
	}
	words := readShebang(path)
	if len(words) == 0 {
		return path, nil
	}
	if _, err := os.Stat(words[0]); errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%w: %s needs an interpreter that does not exist: %q", ErrNotExecutable, path, words[0])
	}
	if len(words) == 2 && words[0] == "/usr/bin/env" && words[1][0] != '-' && os.Getenv("PATH") != "" {
		if _, err := findExecutable(words[1]); err != nil {
			return "", fmt.Errorf("%s needs the interpreter %q: %w", path, words[1], err)
		}
	}
	return path, nil
}

// readShebang splits a script's #! line into words. It returns nil if the file is unreadable or has no
// such line. Like the kernel, it does not treat a carriage return as whitespace.
func readShebang(path string) []string {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer file.Close()
	var head [256]byte
	n, _ := file.ReadAt(head[:], 0)
	line, _, complete := strings.Cut(string(head[:n]), "\n")
	if !complete || !strings.HasPrefix(line, "#!") {
		return nil
	}
	return strings.FieldsFunc(line[2:], func(r rune) bool { return r == ' ' || r == '\t' })
}

func findExecutable(name string) (string, error) {
	path, err := exec.LookPath(name)
	if _, set := os.LookupEnv("PATH"); err != nil && !set && name != "" && !strings.Contains(name, "/") {
		for _, dir := range defaultSearchPath {
			path, err = exec.LookPath(dir + "/" + name)
			if err == nil {
				break
			}
		}
	}
	switch {
	case err == nil || errors.Is(err, exec.ErrDot):
		return path, nil
	case errors.Is(err, syscall.EISDIR):
		return "", fmt.Errorf("%w: %s is a directory", ErrNotExecutable, name)
	case errors.Is(err, os.ErrPermission):
		return "", fmt.Errorf("%w: %s", ErrNotExecutable, name)
	default:
		return "", NotFoundError(name)
	}
}

// defaultSearchPath is the execvp(3) search path when PATH is unset. Shells started by cron or `env -i` may
// use a built-in default without exporting it.
var defaultSearchPath = []string{"/bin", "/usr/bin"}

// ErrNotExecutable is returned by LookPath and Run if the file cannot be executed.
var ErrNotExecutable = errors.New("command is not executable")

// NotFoundError reports that the named command does not exist.
type NotFoundError string

func (e NotFoundError) Error() string { return "command not found: " + string(e) }

// Run starts the command, waits for all of its processes to exit, and returns the main process's
// outcome. It only returns an error if the command could not be started. Run installs process-wide
// signal handlers, so it must not be called concurrently.
func Run(command Command, validity GrantValidity, cfg Config) (Outcome, error) {
	interrupts := make(chan os.Signal, 1)
	for _, sig := range guard.ForwardedSignals() {
		if sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 {
			signal.Notify(interrupts, sig)
		}
	}
	defer signal.Stop(interrupts)
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, append(guard.ForwardedSignals(), syscall.SIGCONT)...)
	defer signal.Stop(signals)

	r := &commandRunner{grantValidity: validity, stopSchedule: newStopSchedule(cfg.ValidityWindow), cfg: cfg, signals: signals}
	if sig := r.awaitRenewal(); sig != 0 {
		return Outcome{ExitCode: 128 + int(sig), Signal: sig}, nil
	}
	if !validity.Held() {
		return Outcome{LockLost: true}, errors.New("the lock was lost before the command could start")
	}
	command.ChildGracePeriod, command.StopGracePeriod = cfg.RevokeGrace, cfg.MaxGracePeriod()
	command.LeftoverGracePeriod = cfg.LeftoverGrace
	process, err := guard.Start(command, r.stopSchedule.guardKillDeadline(validity.HeldUntil()))
	if err != nil {
		return Outcome{}, explainStartError(command.Path, err)
	}
	r.process = process
	if cfg.OnStarted != nil {
		cfg.OnStarted(process.HasProcess)
	}
	status := r.superviseCommand()
	signal.Stop(interrupts) // flushes any pending signal, which may have reached the command first
	for len(signals) > 0 {
		r.recordSignal((<-signals).(syscall.Signal))
	}
	outcome := r.outcomeFromStatus(status)
	if len(interrupts) > 0 {
		outcome.InterruptSignal = (<-interrupts).(syscall.Signal)
	}
	return outcome, nil
}

func explainStartError(path string, err error) error {
	var start *os.PathError // distinguishes command errors from guard errors
	switch {
	case !errors.As(err, &start):
		return err
	case errors.Is(err, syscall.ENOENT): // LookPath already verified that the file exists
		return fmt.Errorf("%w: %s needs a loader or interpreter that does not exist", ErrNotExecutable, path)
	case errors.Is(err, syscall.ETXTBSY), errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w: %w", ErrNotExecutable, err)
	default:
		return err
	}
}

type receivedSignal struct {
	signal     syscall.Signal
	receivedAt time.Time
}

type commandRunner struct {
	grantValidity GrantValidity
	stopSchedule  stopSchedule
	cfg           Config
	signals       chan os.Signal
	process       *guard.Process

	// delayedSignals are held until Config.OnBeforeStop returns, which closes stopHookDoneCh. The
	// channel is nil if no signals are pending.
	delayedSignals []receivedSignal
	stopHookDoneCh chan struct{}

	// sentSIGKILL is set if the main process was running at the time. calledKill is set regardless.
	sentSIGTERM, sentSIGKILL, calledKill bool
	// hasSurvivors is set if processes were still running after SIGKILL.
	hasSurvivors bool
	// lastInterrupt is the most recent stop signal from outside.
	lastInterrupt receivedSignal
	// revokeKillDeadline is when to kill the command after a revocation; zero if the lock was not revoked.
	revokeKillDeadline time.Time
}

// awaitRenewal waits for the next heartbeat if the grant is so close to expiring that the command
// would be stopped immediately. This can happen if opening the session was slow, for example during an
// election. If a signal interrupts the wait, awaitRenewal returns it.
func (r *commandRunner) awaitRenewal() syscall.Signal {
	timer := time.NewTicker(renewalPollInterval)
	defer timer.Stop()
	for r.grantValidity.Held() && time.Until(r.grantValidity.HeldUntil()) <= r.stopSchedule.sigtermMargin {
		select {
		case sig := <-r.signals:
			if sig != syscall.SIGCONT {
				return sig.(syscall.Signal)
			}
		case <-timer.C:
		}
	}
	return 0
}

func (r *commandRunner) superviseCommand() guard.ExitStatus {
	timer := time.NewTimer(0)
	defer timer.Stop()
	done, revoked := r.grantValidity.Context().Done(), r.cfg.RevokedCh
	for {
		select {
		case status := <-r.process.Done():
			return status
		case survivors := <-r.process.Survivors():
			r.hasSurvivors = true
			r.cfg.Notef("waiting for processes that cannot be killed: %s", survivors)
			if r.cfg.OnSurvivors != nil {
				r.cfg.OnSurvivors()
			}
		case sig := <-r.signals:
			r.recordSignal(sig.(syscall.Signal))
			if sig != syscall.SIGCONT { // SIGCONT only triggers an immediate validity check
				r.relaySignal(sig.(syscall.Signal))
			}
		case <-r.stopHookDoneCh:
			r.stopHookDoneCh, r.cfg.OnBeforeStop = nil, nil
			for _, s := range r.delayedSignals {
				r.process.RelaySignal(s.signal, s.receivedAt)
			}
		case <-revoked:
			revoked = nil
			r.handleRevocation()
		case <-done:
			done = nil // stop selecting on the closed channel; stopIfGrantExpiring kills the command
		case <-timer.C:
		}
		timer.Reset(r.stopIfGrantExpiring())
	}
}

func (r *commandRunner) recordSignal(sig syscall.Signal) {
	if sig != syscall.SIGCONT && sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 {
		r.lastInterrupt = receivedSignal{sig, time.Now()}
	}
}

// relaySignal passes a signal to the command. It never blocks, because the validity checks must continue.
func (r *commandRunner) relaySignal(sig syscall.Signal) {
	if r.cfg.OnBeforeStop == nil || sig != syscall.SIGTERM && sig != syscall.SIGINT && sig != syscall.SIGQUIT {
		r.process.RelaySignal(sig, time.Now())
		return
	}
	r.delayedSignals = append(r.delayedSignals, receivedSignal{sig, time.Now()})
	if r.stopHookDoneCh == nil {
		r.stopHookDoneCh = make(chan struct{})
		go func() {
			r.cfg.OnBeforeStop()
			close(r.stopHookDoneCh)
		}()
	}
}

// stopIfGrantExpiring signals the command if the grant is expiring. It returns the time until the next check.
func (r *commandRunner) stopIfGrantExpiring() time.Duration {
	// Call HeldUntil before Held. The grant may expire between the calls, but it cannot become valid again.
	until := r.grantValidity.HeldUntil()
	// send SIGKILL at revokeKillDeadline
	if end := r.revokeKillDeadline.Add(r.stopSchedule.sigkillMargin); !r.revokeKillDeadline.IsZero() && end.Before(until) {
		until = end
	}
	act, next := r.stopSchedule.nextAction(r.grantValidity.Held(), time.Until(until), r.sentSIGTERM)
	switch act {
	case stopActionNone:
	case stopActionTerminate:
		if !r.process.HasWorkLeft() {
			return next // the exit status is about to arrive
		}
		r.sentSIGTERM = true
		r.requestStop("the lock is about to be lost because " + r.cfg.DescribeLoss() + "; stopping the command")
	case stopActionKill:
		if !r.sentSIGKILL && r.process.IsRunning() {
			r.cfg.Notef("the lock was lost; killing the command")
			r.sentSIGKILL = true
		}
		r.calledKill = true
		r.process.Kill()
		return ValidityCheckInterval
	}
	r.process.SetDeadline(r.stopSchedule.guardKillDeadline(until))
	return next
}

// handleRevocation starts stopping the command after a revocation.
func (r *commandRunner) handleRevocation() {
	r.revokeKillDeadline = time.Now().Add(r.cfg.RevokeGrace)
	if !r.sentSIGTERM && r.process.HasWorkLeft() {
		r.sentSIGTERM = true
		reason := "the lock was revoked"
		if r.cfg.DescribeRevocation != nil {
			reason = r.cfg.DescribeRevocation()
		}
		r.requestStop("%s; stopping the command (SIGKILL in %v)", reason, r.cfg.RevokeGrace)
	}
}

// requestStop prints the reason for stopping and sends SIGTERM.
func (r *commandRunner) requestStop(format string, args ...any) {
	r.cfg.Notef(format, args...)
	r.process.Signal(syscall.SIGTERM) // signal before the scan below, since time may be short
	if others := r.process.DescribeOtherUserProcesses(); others != "" {
		r.cfg.Notef("cannot stop processes of another user, which keep running if the lock expires: %s; "+
			"use \"sudo lockstep lock\" instead of \"lockstep lock ... sudo\"", others)
	}
}
