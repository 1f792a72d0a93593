//go:build unix

package procgroup

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"sync"
	"syscall"
)

// Program is a program for Run to start.
type Program struct {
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
	group *Group
	stdin *os.File
	ended chan struct{}
	code  int

	// mu guards the input that has not been written yet.
	mu      sync.Mutex
	unsent  []byte
	sending bool
}

// longestLine is the length in bytes at which a line is split, so that a child cannot exhaust the
// parent's memory.
const longestLine = 64 << 20

// Run starts a program in the same way as Start, and reads its output.
func Run(p Program) (*Process, error) {
	in, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		stdin.Close()
		return nil, err
	}
	defer stdout.Close()
	stderr := p.Errors
	if stderr == nil {
		stderr = stdout
	}
	group, err := Start(Spec{
		Path: p.Path, Args: append([]string{p.Path}, p.Args...), Dir: p.Dir,
		Env: (&exec.Cmd{Env: append(os.Environ(), p.Env...)}).Environ(), Files: [3]*os.File{in, stdout, stderr},
	})
	if err != nil {
		stdin.Close()
		out.Close()
		return nil, err
	}
	started := &Process{group: group, stdin: stdin, ended: make(chan struct{}), code: -1}
	go started.follow(out, p.Line)
	return started, nil
}

// follow reads the output and waits for the process to end.
func (p *Process) follow(out *os.File, line func([]byte)) {
	defer close(p.ended)
	defer p.stdin.Close()
	readLines(out, line)
	for status := range p.group.Changes() {
		if !status.Stopped() {
			p.code = status.Code()
		}
	}
}

func readLines(out *os.File, line func([]byte)) {
	defer out.Close()
	in := bufio.NewReaderSize(out, 256<<10)
	var whole []byte
	for {
		part, err := in.ReadSlice('\n')
		whole = append(whole, part...)
		full := errors.Is(err, bufio.ErrBufferFull)
		if full && len(whole) < longestLine {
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
func (p *Process) Pid() int { return p.group.Pid() }

// Signal sends sig to every process of the program's group.
func (p *Process) Signal(sig syscall.Signal) { _ = p.group.Signal(sig) }

// Kill kills every process of the program's group and waits for the program to end.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.ended
}

// Ended returns a channel that is closed once the process has ended and Line has received all of
// its output.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Code returns the exit code of a process that has ended, or 128 + n if signal n ended it.
func (p *Process) Code() int { return p.code }
