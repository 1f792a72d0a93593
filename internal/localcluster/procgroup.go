//go:build unix

package localcluster

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
)

// Command describes a process for StartProcess to run.
type Command struct {
	Path string
	// Args lists the arguments, excluding the program name.
	Args []string
	Dir  string
	// Env lists variables that extend or override the parent's environment.
	Env []string
	// OnLine is called from a single goroutine for each line of output, including the trailing newline if
	// there is one. It must not retain the slice.
	OnLine func([]byte)
	// Stderr receives standard error. If nil, standard error is passed to OnLine as well.
	Stderr *os.File
}

// Process is a child process started by StartProcess.
type Process struct {
	cmd      *exec.Cmd
	stdin    io.WriteCloser
	exitedCh chan struct{}

	// mu guards pendingStdin and isWritingStdin.
	mu             sync.Mutex
	pendingStdin   []byte
	isWritingStdin bool
}

// maxLineBytes is the length in bytes at which a line is split, so that a child cannot exhaust the
// parent's memory.
const maxLineBytes = 64 << 20

// StartProcess runs a command in a new process group and reads its output. On Linux, the child is
// killed if the parent exits for any reason.
func StartProcess(p Command) (*Process, error) {
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	cmd := &exec.Cmd{
		Path: p.Path, Args: append([]string{p.Path}, p.Args...), Dir: p.Dir, Env: append(os.Environ(), p.Env...),
		Stdout: stdout, Stderr: cmp.Or(p.Stderr, stdout), SysProcAttr: childSysProcAttr(),
	}
	process, started := &Process{cmd: cmd, exitedCh: make(chan struct{})}, make(chan error)
	go process.run(out, p.OnLine, started)
	if err := <-started; err != nil {
		return nil, err
	}
	return process, nil
}

// run starts the process, reads its output and waits for it to exit.
func (p *Process) run(out *os.File, onLine func([]byte), started chan<- error) {
	// The kernel sends Pdeathsig when the thread that started the child exits, even if the rest of the
	// process is still running. Keep this thread alive until the child has exited.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.exitedCh)
	defer out.Close()
	var err error
	p.stdin, err = p.cmd.StdinPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		failed.Op = "start"
	}
	started <- err
	if err != nil {
		return
	}
	var reading sync.WaitGroup
	reading.Go(func() { readLines(out, onLine) })
	_ = p.cmd.Wait() // the exit status is available from ExitCode
	reading.Wait()
}

func readLines(out *os.File, onLine func([]byte)) {
	in := bufio.NewReaderSize(out, 256<<10)
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		full := errors.Is(err, bufio.ErrBufferFull)
		if full && len(line) < maxLineBytes {
			continue
		}
		if len(line) > 0 {
			onLine(line)
		}
		if err != nil && !full {
			return
		}
		line = line[:0]
	}
}

// WriteStdin queues text for the process's standard input. It does not block.
func (p *Process) WriteStdin(text []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pendingStdin = append(p.pendingStdin, text...)
	if !p.isWritingStdin {
		p.isWritingStdin = true
		go p.flushStdin()
	}
}

func (p *Process) flushStdin() {
	for {
		p.mu.Lock()
		text := p.pendingStdin
		p.pendingStdin = nil
		p.isWritingStdin = len(text) > 0
		p.mu.Unlock()
		if len(text) == 0 {
			return
		}
		if _, err := p.stdin.Write(text); err != nil {
			return // the process has exited
		}
	}
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends sig to the process group. It does nothing if the group no longer exists.
func (p *Process) Signal(sig syscall.Signal) { _ = syscall.Kill(-p.Pid(), sig) }

// Kill sends SIGKILL to the process group and waits for the process to exit.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.exitedCh
}

// ExitedCh returns a channel that is closed after the process has exited and all of its output has been
// passed to OnLine.
func (p *Process) ExitedCh() <-chan struct{} { return p.exitedCh }

// ExitCode returns the exit code, or 128+n if the process was killed by signal n. It must only be called
// after the process has exited.
func (p *Process) ExitCode() int {
	status := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
