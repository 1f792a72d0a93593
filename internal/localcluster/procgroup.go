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

// Command is a program for Run to start.
type Command struct {
	Path string
	// Args are the arguments, without the program's name.
	Args []string
	Dir  string
	// Env is added to the environment of this process. It replaces variables of the same name.
	Env []string
	// Line is called from a single goroutine with each line of output. The line includes its
	// newline, except perhaps the last. Line must not keep the slice.
	Line func([]byte)
	// Errors receives standard error; nil: its lines go to Line.
	Errors *os.File
}

// Process is a program started by Run.
type Process struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
	ended chan struct{}

	// mu guards the input that has not been written yet.
	mu      sync.Mutex
	unsent  []byte
	sending bool
}

// maxLine is the length in bytes at which a line is split, so that a child cannot exhaust the
// parent's memory.
const maxLine = 64 << 20

// StartProcess starts a program as the leader of a new process group, and reads its output. On Linux, the program is killed when
// this process ends for any reason.
func StartProcess(p Command) (*Process, error) {
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	cmd := &exec.Cmd{
		Path: p.Path, Args: append([]string{p.Path}, p.Args...), Dir: p.Dir, Env: append(os.Environ(), p.Env...),
		Stdout: stdout, Stderr: cmp.Or(p.Errors, stdout), SysProcAttr: attributes(),
	}
	process, started := &Process{cmd: cmd, ended: make(chan struct{})}, make(chan error)
	go process.run(out, p.Line, started)
	if err := <-started; err != nil {
		return nil, err
	}
	return process, nil
}

// run starts the process, reads its output, and waits for it to end.
func (p *Process) run(out *os.File, line func([]byte), started chan<- error) {
	// The kernel ties the death signal to the thread that started the child, not to the
	// process, so this thread must live until the child has ended.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.ended)
	defer out.Close()
	var err error
	p.stdin, err = p.cmd.StdinPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if failed, is := errors.AsType[*os.PathError](err); is {
		failed.Op = "start"
	}
	started <- err
	if err != nil {
		return
	}
	var reading sync.WaitGroup
	reading.Go(func() { readLines(out, line) })
	_ = p.cmd.Wait() // Code says how it has ended
	reading.Wait()
}

func readLines(out *os.File, line func([]byte)) {
	in := bufio.NewReaderSize(out, 256<<10)
	var whole []byte
	for {
		part, err := in.ReadSlice('\n')
		whole = append(whole, part...)
		full := errors.Is(err, bufio.ErrBufferFull)
		if full && len(whole) < maxLine {
			continue
		}
		if len(whole) > 0 {
			line(whole)
		}
		if err != nil && !full {
			return
		}
		whole = whole[:0]
	}
}

// Send writes to the program's standard input, without waiting for the program to read it.
func (p *Process) Send(text []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsent = append(p.unsent, text...)
	if !p.sending {
		p.sending = true
		go p.send()
	}
}

func (p *Process) send() {
	for {
		p.mu.Lock()
		text := p.unsent
		p.unsent = nil
		p.sending = len(text) > 0
		p.mu.Unlock()
		if len(text) == 0 {
			return
		}
		if _, err := p.stdin.Write(text); err != nil {
			return // the program has ended
		}
	}
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends sig to every process of the program's group, if there still is one.
func (p *Process) Signal(sig syscall.Signal) { _ = syscall.Kill(-p.Pid(), sig) }

// Kill kills every process of the program's group and waits for the program to end.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.ended
}

// Ended returns a channel that is closed once the process has ended and Line has received all of
// its output.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Code returns the exit code of a process that has ended, or 128 + n if signal n ended it.
func (p *Process) Code() int {
	status := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
