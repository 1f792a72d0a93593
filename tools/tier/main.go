//go:build unix

// Command tier runs make targets in order, each with a time limit, and prints a timing summary.
//
//	tier -name ci -findings bin/ci-findings.txt lint:20m sim-ci:20m
//
// It continues after a failure, and exits with 1 if any target failed or timed out.
//
// A fuzzer's failure or an inconclusive simulated run does not fail its target. Instead, the target
// appends it to the file named by $TIER_FINDINGS. These usually predate the commit under test, so the
// summary lists them separately from regressions.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// stopTimeout is how long a target may take to exit after SIGTERM.
const stopTimeout = 10 * time.Second

type targetStatus string

const (
	statusPassed      targetStatus = "ok"
	statusNewFinding  targetStatus = "NEW FINDING"
	statusSkipped     targetStatus = "skipped"
	statusFailed      targetStatus = "FAILED"
	statusTimedOut    targetStatus = "TIMED OUT"
	statusInterrupted targetStatus = "interrupted"
)

type makeTargetResult struct {
	target           string
	timeout, elapsed time.Duration
	status           targetStatus
}

type testTierRunner struct {
	name, makePath, findingsFile string
	skipTargets                  []string
	out                          io.Writer
}

func main() {
	t := testTierRunner{out: os.Stdout}
	flag.StringVar(&t.name, "name", "tier", "tier name for the summary")
	flag.StringVar(&t.makePath, "make", "make", "the make binary")
	flag.StringVar(&t.findingsFile, "findings", "findings.txt", "file for new findings; it is overwritten")
	skip := flag.String("skip", "", "comma-separated targets to skip")
	flag.Parse()
	t.skipTargets = strings.Fields(strings.ReplaceAll(*skip, ",", " "))
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	err := t.run(ctx, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "make %s failed: %v\n", t.name, err)
		os.Exit(1)
	}
}

// run runs the make targets in args. Each argument has the form TARGET:LIMIT.
func (t testTierRunner) run(ctx context.Context, args []string) error {
	var parts []*makeTargetResult
	for _, arg := range args {
		target, text, _ := strings.Cut(arg, ":")
		limit, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("%q: expected TARGET:LIMIT, such as lint:10m", arg)
		}
		parts = append(parts, &makeTargetResult{target: target, timeout: limit})
	}
	for _, target := range t.skipTargets {
		if !slices.ContainsFunc(parts, func(p *makeTargetResult) bool { return p.target == target }) {
			return fmt.Errorf("cannot skip %q: this tier has no such part", target)
		}
	}
	if err := os.WriteFile(t.findingsFile, nil, 0o644); err != nil {
		return err
	}
	var findings []byte
	for _, p := range parts {
		start := time.Now()
		p.status = t.runTarget(ctx, p)
		p.elapsed = time.Since(start).Round(time.Second)
		all, err := os.ReadFile(t.findingsFile)
		if err != nil {
			return err
		}
		if p.status == statusPassed && len(all) > len(findings) {
			p.status = statusNewFinding
		}
		findings = all
	}
	return t.printSummary(parts, findings)
}

func (t testTierRunner) runTarget(ctx context.Context, p *makeTargetResult) targetStatus {
	if slices.Contains(t.skipTargets, p.target) {
		return statusSkipped
	}
	if ctx.Err() != nil {
		return statusInterrupted
	}
	fmt.Fprintf(t.out, "\n==> make %s\n", p.target)
	limited, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, t.makePath, p.target)
	cmd.Env = append(os.Environ(), "TIER_FINDINGS="+t.findingsFile)
	cmd.Stdout, cmd.Stderr = t.out, t.out
	// Signal the whole process group, so that test binaries do not outlive make.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(t.out, err)
		return statusFailed
	}
	err := cmd.Wait()
	if limited.Err() != nil {
		killGroupAfterTimeout(cmd.Process.Pid)
	}
	switch {
	case err == nil:
		return statusPassed
	case ctx.Err() != nil:
		return statusInterrupted
	case limited.Err() != nil:
		return statusTimedOut
	}
	return statusFailed
}

// killGroupAfterTimeout waits up to stopTimeout for a process group to exit, and then kills any remaining processes.
func killGroupAfterTimeout(group int) {
	for start := time.Now(); time.Since(start) < stopTimeout; time.Sleep(50 * time.Millisecond) {
		if syscall.Kill(-group, 0) != nil {
			return
		}
	}
	_ = syscall.Kill(-group, syscall.SIGKILL) // it may have just exited
}

// printSummary prints the results. If any targets did not complete successfully, it returns an error with
// the command to rerun them.
func (t testTierRunner) printSummary(parts []*makeTargetResult, findings []byte) error {
	const row = "%-16s %8v %8v  %s\n"
	fmt.Fprintf(t.out, "\n"+row, "PART", "TIME", "LIMIT", "RESULT")
	var total time.Duration
	var rerun []string
	for _, p := range parts {
		fmt.Fprintf(t.out, row, p.target, p.elapsed, p.timeout, p.status)
		total += p.elapsed
		if p.status == statusFailed || p.status == statusTimedOut || p.status == statusInterrupted {
			rerun = append(rerun, p.target)
		}
	}
	fmt.Fprintf(t.out, "%-16s %8v\n\n", "total", total)
	if len(findings) > 0 {
		fmt.Fprintf(t.out, "New findings from fresh random input (saved in %s):\n%s\n", t.findingsFile, findings)
	}
	switch {
	case len(rerun) > 0:
		return fmt.Errorf("rerun the affected parts with: make %s", strings.Join(append(rerun, rerunMakeVariables()...), " "))
	case len(findings) > 0:
		fmt.Fprintf(t.out, "make %s found no regressions, but the new findings must be investigated\n", t.name)
	case len(t.skipTargets) > 0:
		fmt.Fprintf(t.out, "make %s passed (skipped: %s)\n", t.name, strings.Join(t.skipTargets, ", "))
	default:
		fmt.Fprintf(t.out, "make %s passed\n", t.name)
	}
	return nil
}

// rerunMakeVariables returns the make variables needed to rerun a target with the same settings.
func rerunMakeVariables() []string {
	var variables []string
	for _, name := range []string{"CI", "STRICT", "SHARD"} {
		if value := os.Getenv(name); value != "" {
			variables = append(variables, name+"="+value)
		}
	}
	return variables
}
