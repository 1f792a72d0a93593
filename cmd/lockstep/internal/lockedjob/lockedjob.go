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

// Validity is the part of *client.Grant that Run uses.
type Validity interface {
	// Held reports whether the grant is currently safe to use.
	Held() bool
	// HeldUntil returns when the grant expires unless it is renewed.
	HeldUntil() time.Time
	// Context returns a context that is canceled when the grant is no longer valid.
	Context() context.Context
}

// Command describes the command to run. Use LookPath to resolve its Path. Run overwrites its Grace
// and StopGrace fields.
type Command = guard.Spec

// Config controls how Run supervises the command.
type Config struct {
	// Window is how long the grant is valid after each renewal.
	Window time.Duration
	// Notef prints a message for the user. It is only called from Run's goroutine.
	Notef func(format string, args ...any)
	// LossReason returns a user-facing explanation of why the grant is about to expire.
	LossReason func() string
	// Revoked, if not nil, is closed when the lock is revoked. Run then sends SIGTERM, followed by
	// SIGKILL after Yield.
	Revoked <-chan struct{}
	Yield   time.Duration
	// RevokedReason, if not nil, overrides the default revocation message.
	RevokedReason func() string
	// BeforeStop, if not nil, runs in a separate goroutine on the first SIGTERM, SIGINT or SIGQUIT, and
	// delays forwarding these signals until it returns. Other signals, such as SIGHUP, do not trigger it
	// because servers often keep running after them.
	BeforeStop func()
	// Started, if not nil, is called once the command has started. Its argument reports whether a
	// process belongs to the command.
	Started func(has func(pid int, keep bool) bool)
}

// Grace returns the longest time between SIGTERM and SIGKILL, whether the grant is expiring or revoked.
// Child processes get this long to stop even if the main process exits first. After a signal from
// outside, such as Ctrl-C, they only get Yield.
func (c Config) Grace() time.Duration {
	p := planFor(c.Window)
	return max(c.Yield, p.warn-p.kill)
}

// Outcome describes how the command exited.
type Outcome struct {
	// Code is the command's exit code, or 128+n if it was terminated by signal n. Signal is that signal, or 0.
	Code   int
	Signal syscall.Signal
	// Lost is set if the command was stopped because the grant was expiring or revoked, or because the
	// guard was killed. It is not set if the command had already exited.
	Lost bool
	// Interrupt is the first stop signal, such as SIGTERM, that arrived while the command ran, or 0.
	Interrupt syscall.Signal
}

// LookPath searches for an executable the way a shell would, and returns a NotFoundError or
// ErrNotExecutable on failure. It also checks that a script's interpreter exists, so that a
// misconfigured host does not consume a run ID.
func LookPath(name string) (string, error) {
	path, err := findExecutable(name)
	if err != nil {
		return "", err
	}
	words := shebang(path)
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

// shebang splits a script's #! line into words. It returns nil if the file is unreadable or has no
// such line. Like the kernel, it does not treat a carriage return as whitespace.
func shebang(path string) []string {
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
		for _, dir := range defaultPath {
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

// defaultPath is the execvp(3) search path when PATH is unset. Shells started by cron or `env -i` may
// use a built-in default without exporting it.
var defaultPath = []string{"/bin", "/usr/bin"}

// ErrNotExecutable is returned by LookPath and Run if the file cannot be executed.
var ErrNotExecutable = errors.New("command is not executable")

// NotFoundError reports that the named command does not exist.
type NotFoundError string

func (e NotFoundError) Error() string { return "command not found: " + string(e) }

// Run starts the command, waits for all of its processes to exit, and returns the main process's
// outcome. It only returns an error if the command could not be started. Run installs process-wide
// signal handlers, so it must not be called concurrently.
func Run(command Command, validity Validity, cfg Config) (Outcome, error) {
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

	r := &runner{validity: validity, plan: planFor(cfg.Window), cfg: cfg, signals: signals}
	if sig := r.awaitRenewal(); sig != 0 {
		return Outcome{Code: 128 + int(sig), Signal: sig}, nil
	}
	if !validity.Held() {
		return Outcome{Lost: true}, errors.New("the lock was lost before the command could start")
	}
	command.Grace, command.StopGrace = cfg.Yield, cfg.Grace()
	process, err := guard.Start(command, r.plan.guarded(validity.HeldUntil()))
	if err != nil {
		return Outcome{}, startError(command.Path, err)
	}
	r.process = process
	if cfg.Started != nil {
		cfg.Started(process.Has)
	}
	outcome := r.watch()
	signal.Stop(interrupts) // flushes any pending signal, which may have reached the command first
	if len(interrupts) > 0 {
		outcome.Interrupt = (<-interrupts).(syscall.Signal)
	}
	return outcome, nil
}

// startError converts a failure to start the command into a user-facing error.
func startError(path string, err error) error {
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
	signal syscall.Signal
	at     time.Time
}

type runner struct {
	validity Validity
	plan     plan
	cfg      Config
	signals  chan os.Signal
	process  *guard.Process

	// delayed holds signals until Config.BeforeStop returns, at which point prepared is closed. prepared
	// is nil if no signals are pending.
	delayed  []receivedSignal
	prepared chan struct{}

	warned, killed bool
	// yieldDeadline is when to kill the command after a revocation; zero if the lock was not revoked.
	yieldDeadline time.Time
}

// awaitRenewal waits for the next heartbeat if the grant is so close to expiring that the command
// would be stopped immediately. This can happen if opening the session was slow, for example during an
// election. If a signal interrupts the wait, awaitRenewal returns it.
func (r *runner) awaitRenewal() syscall.Signal {
	timer := time.NewTicker(renewalPoll)
	defer timer.Stop()
	for r.validity.Held() && time.Until(r.validity.HeldUntil()) <= r.plan.warn {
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

func (r *runner) watch() Outcome {
	timer := time.NewTimer(0)
	defer timer.Stop()
	done, revoked := r.validity.Context().Done(), r.cfg.Revoked
	for {
		select {
		case status := <-r.process.Ended():
			return r.outcome(status)
		case sig := <-r.signals:
			if sig != syscall.SIGCONT { // SIGCONT only triggers an immediate validity check
				r.relay(sig.(syscall.Signal))
			}
		case <-r.prepared:
			r.prepared, r.cfg.BeforeStop = nil, nil
			for _, s := range r.delayed {
				r.process.Relay(s.signal, s.at)
			}
		case <-revoked:
			revoked = nil
			r.yield()
		case <-done:
			done = nil // stop selecting on the closed channel; check kills the command
		case <-timer.C:
		}
		timer.Reset(r.check())
	}
}

// relay passes a signal to the command. It never blocks, because the validity checks must continue.
func (r *runner) relay(sig syscall.Signal) {
	if r.cfg.BeforeStop == nil || sig != syscall.SIGTERM && sig != syscall.SIGINT && sig != syscall.SIGQUIT {
		r.process.Relay(sig, time.Now())
		return
	}
	r.delayed = append(r.delayed, receivedSignal{sig, time.Now()})
	if r.prepared == nil {
		r.prepared = make(chan struct{})
		go func() {
			r.cfg.BeforeStop()
			close(r.prepared)
		}()
	}
}

// outcome converts the guard's status to an Outcome. If the command exited on its own, its exit code
// is used even if we only see it after the lock has expired, which can happen on a busy machine.
func (r *runner) outcome(status guard.Status) Outcome {
	killed := r.killed && status.Signaled() && status.Signal() == syscall.SIGKILL
	outcome := Outcome{Code: status.Code(), Lost: killed || status.StopRequested || status.TimedOut || status.Unguarded}
	if status.Signaled() {
		outcome.Signal = status.Signal()
	}
	switch {
	case r.killed:
	case status.TimedOut:
		r.cfg.Notef("the lock was lost while lockstep was suspended; the guard process killed the command")
	case status.Unguarded:
		r.cfg.Notef("the guard process was killed, which also killed the command")
	case !outcome.Lost && !r.validity.Held():
		r.cfg.Notef("the command exited, but lockstep was stalled and did not notice until after the lock expired; " +
			"the command may have overlapped with another holder")
	}
	return outcome
}

// check signals the command if the grant is expiring. It returns the time until the next check.
func (r *runner) check() time.Duration {
	// Call HeldUntil before Held. The grant may expire between the calls, but it cannot become valid again.
	until := r.validity.HeldUntil()
	if end := r.yieldDeadline.Add(r.plan.kill); !r.yieldDeadline.IsZero() && end.Before(until) { // send SIGKILL at yieldDeadline
		until = end
	}
	act, next := r.plan.decide(r.validity.Held(), time.Until(until), r.warned)
	switch act {
	case actWait:
	case actWarn:
		if !r.process.Running() {
			return next // the exit status is about to arrive
		}
		r.warned = true
		r.requestStop("the lock is about to be lost because " + r.cfg.LossReason() + "; stopping the command")
	case actKill:
		if !r.killed && r.process.Running() {
			r.cfg.Notef("the lock was lost; killing the command")
			r.killed = true
		}
		r.process.Kill()
		return CheckInterval
	}
	r.process.Renew(r.plan.guarded(until))
	return next
}

// yield starts stopping the command after a revocation.
func (r *runner) yield() {
	r.yieldDeadline = time.Now().Add(r.cfg.Yield)
	if !r.warned && r.process.Running() {
		r.warned = true
		why := "the lock was revoked"
		if r.cfg.RevokedReason != nil {
			why = r.cfg.RevokedReason()
		}
		r.requestStop("%s; stopping the command (SIGKILL in %v)", why, r.cfg.Yield)
	}
}

// requestStop prints the reason for stopping and sends SIGTERM.
func (r *runner) requestStop(why string, args ...any) {
	r.cfg.Notef(why, args...)
	r.process.Signal(syscall.SIGTERM) // signal before the scan below, since time may be short
	if r.process.HasForeignProcess() {
		r.cfg.Notef("cannot stop a child process owned by another user, so it may keep running without the lock; " +
			"use \"sudo lockstep lock\" instead of \"lockstep lock ... sudo\"")
	}
}
