package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"lockstep/internal/localcluster"
)

const startTimeout = time.Minute

type childProcesses []*exec.Cmd

// start runs a command with its output redirected to a file. The command is terminated when this process exits.
func (p *childProcesses) start(dir, name string, args ...string) error {
	log, err := os.Create(filepath.Join(dir, name+".log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the child has its own copy
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	*p = append(*p, cmd)
	return nil
}

func (p *childProcesses) stop() {
	for _, cmd := range *p {
		_ = cmd.Process.Signal(syscall.SIGTERM) // the process may have ended already
	}
	for _, cmd := range *p {
		_ = cmd.Wait()
	}
}

// kill stops the processes at once. In a graceful shutdown, a leader would spend seconds trying to
// transfer leadership to another stopping node.
func (p *childProcesses) kill() {
	for _, cmd := range *p {
		_ = cmd.Process.Kill() // the process may have ended already
	}
	p.stop()
}

// nodeName returns the name of a cluster's i-th node, counting from zero.
func nodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

// retryUntilReady calls try repeatedly until it succeeds or startTimeout elapses.
func retryUntilReady(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("server did not become ready: %w", err)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// usedAddresses holds every address that freeAddresses has returned. A port still looks free while its
// server is starting.
var usedAddresses = map[string]bool{}

// freeAddresses returns n new loopback addresses whose ports are unused for both TCP and UDP.
func freeAddresses(n int) ([]string, error) {
	var addresses []string
	for len(addresses) < n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		address := l.Addr().String()
		_ = l.Close()
		if !usedAddresses[address] && localcluster.IsAddressFree(address) {
			usedAddresses[address] = true
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}
