package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// Run a node as an unprivileged PID 1. The kernel ignores unhandled signals for PID 1 and reparents
// orphans to it.
func TestContainerInitProcess(t *testing.T) {
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "nsenter")
	if out, err := exec.Command("unshare", "--user", "--map-root-user", "--pid", "--fork", "true").CombinedOutput(); err != nil {
		t.Skipf("needs unshare and user namespaces: %s", out)
	}
	layout, plan := harness.WriteClusterFiles(t, t.TempDir(), 1)
	program := harness.BinaryPath(t, "lockstepd")
	node := exec.CommandContext(t.Context(), program, "serve", "--config", layout.NodeConfigPath("n1"))
	const user = 7411
	node.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getgid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	// The parent-death signal is tied to this thread, not the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var log strings.Builder
	node.Stdout, node.Stderr = &log, &log
	require.NoError(t, node.Start())
	health := func() error {
		return exec.CommandContext(t.Context(), program, "health", "--ready", "--admin-listen", plan.Members[0].AdminAddress).Run()
	}
	creation := harness.StartProcess(t,
		harness.Command{Path: harness.BinaryPath(t, "lockstep"), Args: []string{"init", "--data", layout.RootDir}})
	require.Zero(t, creation.Wait(t), creation.Output())
	harness.Eventually(t, "the node to serve", func() bool { return health() == nil })

	// The shell exits immediately, leaving a short-lived orphan.
	pid := fmt.Sprint(node.Process.Pid)
	out, err := exec.CommandContext(t.Context(), "nsenter", "--target", pid, "--user", "--pid", "--preserve-credentials",
		"sh", "-c", "sleep 1 >/dev/null 2>&1 &").CombinedOutput()
	require.NoError(t, err, "%s", out)
	children := func() string {
		list, err := os.ReadFile(filepath.Join("/proc", pid, "task", pid, "children"))
		require.NoError(t, err)
		return string(list)
	}
	require.NotEmpty(t, children(), "the orphan belongs to process 1")
	harness.Eventually(t, "the node to reap the orphan", func() bool { return children() == "" })

	require.NoError(t, node.Process.Signal(syscall.SIGTERM))
	require.NoError(t, node.Wait(), log.String())
	assert.Contains(t, log.String(), "node stopped")
	assert.Error(t, health())
}

// Change each node's IP address but keep its DNS name, as happens when Kubernetes reschedules a pod.
func TestNodesChangeIPAndKeepDNSName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	hosts := filepath.Join(dir, "hosts")
	names := []string{"a", "b", "c"}
	ips, port := map[string]string{}, map[string]string{}
	var members []string
	resolve := func() {
		var lines strings.Builder
		for name, ip := range ips {
			fmt.Fprintf(&lines, "%s %s.locks\n", ip, name)
		}
		require.NoError(t, os.WriteFile(hosts, []byte(lines.String()), 0o600))
	}
	for i, name := range names {
		_, port[name], _ = strings.Cut(harness.FreeAddress(t), ":")
		ips[name] = fmt.Sprintf("127.0.1.%d", i+1)
		members = append(members, fmt.Sprintf("%s.locks:%s", name, port[name]))
	}
	resolve()
	enter := newMountNamespace(t, `mount --bind "$1" /etc/hosts`, hosts)
	run := func(program string, args ...string) *harness.Process {
		command := append(append([]string{}, enter...), harness.BinaryPath(t, program))
		return harness.StartProcess(t, harness.Command{Path: command[0], Args: append(command[1:], args...)})
	}
	must := func(program string, args ...string) {
		t.Helper()
		p := run(program, args...)
		require.Zero(t, p.Wait(t), p.Output())
	}
	pki, client := filepath.Join(dir, "pki"), filepath.Join(dir, "client")
	must("lockstepd", "certs", "init", "--dir", pki)
	must("lockstepd", "certs", "client", "operator", "--ca-dir", pki, "--dir", client, "--endpoints", strings.Join(members, ","))
	serve := func(name string) *harness.Process {
		own := filepath.Join(dir, name)
		var list []string
		for i, member := range members {
			list = append(list, names[i]+"="+member)
		}
		return run("lockstepd", "serve", "--node", name, "--data", filepath.Join(own, "data"), "--members", strings.Join(list, ","),
			"--listen", ips[name]+":"+port[name], "--advertise", name+".locks:"+port[name], "--admin-listen", "",
			"--tls-ca", filepath.Join(own, "ca.pem"), "--tls-certificate", filepath.Join(own, "node.pem"),
			"--tls-key", filepath.Join(own, "node-key.pem"), "--operators", "operator")
	}
	lock := func() {
		t.Helper()
		must("lockstep", "--config", filepath.Join(client, "client.yaml"), "--timeout", "30s", "lock", "/x", "--", "true")
	}
	nodes := map[string]*harness.Process{}
	for _, name := range names {
		must("lockstepd", "certs", "node", name, "--ca-dir", pki, "--dir", filepath.Join(dir, name))
		nodes[name] = serve(name)
	}
	must("lockstep", "--config", filepath.Join(client, "client.yaml"), "init")
	lock()
	for i, name := range names {
		nodes[name].Kill(t)
		ips[name] = fmt.Sprintf("127.0.2.%d", i+1)
		resolve()
		nodes[name] = serve(name)
		lock()
	}
	// The quorum now consists entirely of nodes that have moved.
	nodes["a"].Kill(t)
	lock()
}
