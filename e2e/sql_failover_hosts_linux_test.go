package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lib/pq"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
)

// shellBreakpointScript is a bash prelude that pauses the script before the command in the "break" file.
// Removing the "held" file resumes it.
const shellBreakpointScript = `set -T
trap 'if [[ -e break && $BASH_COMMAND == "$(<break)" ]]; then mv break held; while [[ -e held ]]; do sleep 0.2; done; fi' DEBUG
`

// failoverPair is a pair of hosts running docs/examples/failover, each with a writer that continuously tries
// to commit.
type failoverPair struct {
	// primary and standby are the hosts that had those roles when awaitHealthy last returned.
	primary, standby *dbHost
	client           *client.Client
	lockPath         string
	relay            *relay.Relay

	lastCommitID   atomic.Int64
	mu             sync.Mutex
	ackedCommitIDs []int64
}

type dbHost struct {
	name, dir, address string
	scriptCommand      harness.Command
	scriptProcess      *harness.Process
	// relayLinks names the host's routes through the relay.
	relayLinks  []string
	db          *sql.DB
	commitCount atomic.Int64
}

// startFailoverPair starts two hosts as described in docs/guides/database-failover.md, applying edits to the
// script. See readExampleFile.
func startFailoverPair(t *testing.T, c *harness.Cluster, edits ...string) *failoverPair {
	bin, dir, runAs := setUpPostgreSQLEnv(t)
	p := &failoverPair{
		client: c.NewClient(t), lockPath: "/" + filepath.Base(dir), relay: relay.New(relay.LinkQuality{}, rand.New(rand.NewPCG(1, 0))),
	}
	t.Cleanup(p.relay.Close)
	p.relay.RegisterProcess("anybody", netip.MustParseAddr("127.0.0.1"))
	a := &dbHost{name: "a", dir: dir + "/a/", address: harness.FreeAddress(t)}
	b := &dbHost{name: "b", dir: dir + "/b/", address: harness.FreeAddress(t)}
	p.primary, p.standby = a, b

	// The servers' user may not be able to read the originals.
	mustRunIn(t, dir, "cp", "-r", harness.BinaryPath(t, "lockstep"), c.DataDir+"/client", ".")
	mustRunIn(t, dir, "chmod", "-R", "a+rX", "lockstep", "client")
	require.NoError(t, os.WriteFile(dir+"/breakpoint", []byte(shellBreakpointScript), 0o644))
	mustRunIn(t, dir, append(runAs, "mkdir", "a", "b")...)
	mustRunIn(t, a.dir, append(runAs, bin+"/initdb", "-D", "data", "-U", "postgres", "-A", "trust", "--no-locale", "-N", "--wal-segsize=1")...)
	settings := readExampleFile(t, "failover/postgresql.conf") + "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\n" +
		"fsync = off\nshared_buffers = 4MB\ndynamic_shared_memory_type = mmap\n"
	require.NoError(t, os.WriteFile(a.dir+"data/postgresql.conf", []byte(settings), 0o600))
	mustRunIn(t, a.dir, append(runAs, "sh", "-c",
		`echo 'CREATE TABLE commits (id bigint)' | "$0" --single -D data postgres`, bin+"/postgres")...)
	code, output := c.RunCLI(t, "set", p.lockPath, "a", "--if-version", "0")
	require.Zero(t, code, output)

	for h, peer := range map[*dbHost]*dbHost{a: b, b: a} {
		var endpoints []string
		for _, n := range c.Nodes {
			endpoints = append(endpoints, p.addRelayLink(t, n.Address, h))
		}
		port := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
		mustRunIn(t, h.dir, "sh", "-c", `printf %s "$0" >failover.sh; chmod 755 failover.sh`,
			readExampleFile(t, "failover/failover.sh", edits...))
		command := slices.Concat(runAs, []string{h.dir + "failover.sh"})
		h.scriptCommand = harness.Command{Path: command[0], Args: command[1:], Dir: h.dir, Env: []string{
			"PATH=" + dir + ":" + bin + ":/usr/bin:/bin", "HOME=" + dir, "TMPDIR=" + dir, "BASH_ENV=" + dir + "/breakpoint",
			"PGDATA=" + h.dir + "data", "PGHOST=127.0.0.1", "PGPORT=" + port(h.address), "PGUSER=postgres",
			"LOCK=" + p.lockPath, "TTL=10s", "NAME=" + h.name, "PEER=" + peer.name,
			"PEER_CONNINFO=host=127.0.0.1 port=" + port(p.addRelayLink(t, peer.address, h, peer)),
			clientconfig.EnvDataDir + "=" + dir, clientconfig.EnvEndpoints + "=" + strings.Join(endpoints, ","),
			clientconfig.EnvOnlyEndpoints + "=true",
		}}
		var err error
		h.db, err = sql.Open("postgres", "postgres://postgres@"+h.address+"/postgres?sslmode=disable&connect_timeout=5")
		require.NoError(t, err)
		t.Cleanup(func() { h.db.Close() })
		h.start(t)
		go p.runWriter(t.Context(), h)
	}
	return p
}

// addRelayLink returns a relay address that forwards to the target unless one of the hosts is partitioned.
func (p *failoverPair) addRelayLink(t *testing.T, to string, hosts ...*dbHost) string {
	var address string
	// A concurrently forked process may briefly hold the socket that FreeAddress used to probe the port.
	harness.Eventually(t, "a port for the relay", func() bool {
		address = harness.FreeAddress(t)
		return p.relay.StartProxy(address, address, to) == nil
	})
	for _, h := range hosts {
		h.relayLinks = append(h.relayLinks, address)
	}
	return address
}

// forEachRelayLink applies the relay's Cut or Join to the host's links with Lockstep and with its
// peer. Its writer is not affected.
func (h *dbHost) forEachRelayLink(change func(from, to string)) {
	for _, link := range h.relayLinks {
		change("anybody", link)
		change(link, "anybody")
	}
}

func (p *failoverPair) runWriter(ctx context.Context, h *dbHost) {
	for ctx.Err() == nil {
		time.Sleep(50 * time.Millisecond)
		id := p.lastCommitID.Add(1)
		// The statement has no context, because PostgreSQL acknowledges a commit whose wait for the standby is cancelled.
		if _, err := h.db.Exec(fmt.Sprintf("INSERT INTO commits VALUES (%d)", id)); err != nil {
			time.Sleep(200 * time.Millisecond)
			continue
		}
		p.mu.Lock()
		p.ackedCommitIDs = append(p.ackedCommitIDs, id)
		p.mu.Unlock()
		h.commitCount.Add(1)
	}
}

// countLostCommits returns the number of acknowledged commits missing from a host.
func (p *failoverPair) countLostCommits(t *testing.T, h *dbHost) (n int) {
	t.Helper()
	p.mu.Lock()
	ids := pq.Int64Array(slices.Clone(p.ackedCommitIDs))
	p.mu.Unlock()
	require.NotEmpty(t, ids)
	awaitFailoverCondition(t, h.name+" to respond", func() bool {
		return h.db.QueryRow("SELECT count(*) FROM (SELECT unnest($1::bigint[]) EXCEPT TABLE commits) AS lost", ids).Scan(&n) == nil
	})
	return n
}

// awaitFailoverCondition is like harness.Eventually, but allows time for several timeouts and server restarts.
func awaitFailoverCondition(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for range 900 {
		if condition() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	require.Fail(t, "waited too long for "+what)
}

// awaitHealthy waits until the lock holder has registered both hosts and is accepting writes. It checks
// that no acknowledged commits were lost.
func (p *failoverPair) awaitHealthy(t *testing.T) {
	t.Helper()
	var names []string
	awaitFailoverCondition(t, "a primary with a standby", func() bool {
		lock := listLocksBelow(t, p.client, p.lockPath)[0]
		names = strings.Fields(string(lock.Value.Data))
		// Versions and tokens share a counter, so a higher version means that the value was written after the grant.
		return len(names) == 2 && len(lock.Holders) == 1 && uint64(lock.Value.Version) > uint64(lock.Holders[0].Token)
	})
	if names[0] != p.primary.name {
		p.primary, p.standby = p.standby, p.primary
	}
	p.primary.awaitCommits(t)
	require.Zero(t, p.countLostCommits(t, p.primary), "acknowledged commits are lost")
}

// awaitCommits waits until the host acknowledges a commit that began after the call.
func (h *dbHost) awaitCommits(t *testing.T) {
	t.Helper()
	before := h.commitCount.Load()
	awaitFailoverCondition(t, h.name+" to commit", func() bool { return h.commitCount.Load() > before+1 })
}

func (h *dbHost) start(t *testing.T) {
	script := harness.StartProcess(t, h.scriptCommand)
	h.scriptProcess = script
	t.Cleanup(func() {
		h.kill(t)
		if t.Failed() {
			lines := slices.DeleteFunc(script.Lines(), func(l string) bool { return strings.Contains(l, "INSERT") })
			t.Logf("%s printed:\n%s", h.name, strings.Join(lines[max(0, len(lines)-40):], "\n"))
		}
	})
}

// commandLinesByPID maps PIDs to command lines for processes that reference the host's directory and for their
// descendants.
func (h *dbHost) commandLinesByPID() map[int]string {
	lines, children := map[int]string{}, map[int][]int{}
	var queue []int
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		line, _ := os.ReadFile(dir + "/cmdline")
		stat, _ := os.ReadFile(dir + "/stat")
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		if len(fields) < 2 { // already exited
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(dir))
		parent, _ := strconv.Atoi(fields[1])
		lines[pid], children[parent] = string(line), append(children[parent], pid)
		if strings.Contains(string(line), h.dir) {
			queue = append(queue, pid)
		}
	}
	found := map[int]string{}
	for len(queue) > 0 {
		found[queue[0]] = lines[queue[0]]
		queue = append(queue[1:], children[queue[0]]...)
	}
	return found
}

// signalProcesses sends a signal to the host's processes whose program begins with prefix, and returns their IDs.
func (h *dbHost) signalProcesses(sig syscall.Signal, prefix string) (pids []int) {
	for pid, line := range h.commandLinesByPID() {
		if program, _, _ := strings.Cut(line, "\x00"); strings.HasPrefix(filepath.Base(program), prefix) {
			syscall.Kill(pid, sig)
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// freeze suspends all of the host's processes, including any forked during the call.
func (h *dbHost) freeze() {
	var before []int
	for {
		stopped := h.signalProcesses(syscall.SIGSTOP, "")
		if slices.Equal(stopped, before) {
			return
		}
		before = stopped
	}
}

func (h *dbHost) unfreeze() { h.signalProcesses(syscall.SIGCONT, "") }

// kill simulates a reboot by killing all processes and removing their shared memory.
func (h *dbHost) kill(t *testing.T) {
	h.freeze()
	h.signalProcesses(syscall.SIGKILL, "")
	h.scriptProcess.Wait(t)
	text, _ := os.ReadFile(h.dir + "data/postmaster.pid")
	if lines := strings.Split(string(text), "\n"); len(lines) > 6 {
		var key, id int
		if _, err := fmt.Sscan(lines[6], &key, &id); err == nil {
			unix.SysvShmCtl(id, unix.IPC_RMID, nil)
		}
	}
	os.Remove(h.dir + "data/postmaster.pid") // its process may linger as a zombie
}

func (h *dbHost) setBreakpoint(t *testing.T, command string) {
	require.NoError(t, os.WriteFile(h.dir+"break", []byte(command), 0o644))
}

func (h *dbHost) awaitBreakpoint(t *testing.T) {
	t.Helper()
	awaitFailoverCondition(t, "the breakpoint of "+h.name, func() bool {
		_, err := os.Stat(h.dir + "held")
		return err == nil
	})
}

func (h *dbHost) resumeFromBreakpoint(t *testing.T) { require.NoError(t, os.Remove(h.dir+"held")) }
