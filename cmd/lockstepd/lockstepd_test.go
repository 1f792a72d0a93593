//go:build unix

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/clientconfig"
	"lockstep/internal/localcluster"
	"lockstep/nodes"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
)

func TestUsageErrors(t *testing.T) {
	for _, c := range []struct {
		name, args, want string
		code             exitcode.Code
	}{
		{"typo in a command", "sevre", `did you mean "serve"?`, exitcode.Usage},
		{"typo in a flag", "serve --confg x", `did you mean "--config"?`, exitcode.Usage},
		{"typo in a command below another", "certs nod n1", `did you mean "node"?`, exitcode.Usage},
		{"argument", "serve node.yaml", `unexpected argument "node.yaml"`, exitcode.Usage},
		{"no duration", "serve --raft-leader-lease soon", "is not a duration", exitcode.Usage},
		{"nothing configured", "serve", "node: is missing", exitcode.InvalidConfig},
		{"no file", "serve", "--config FILE", exitcode.InvalidConfig},
		{"nothing to recover from", "recover", "node: is missing", exitcode.InvalidConfig},
		{"tilde in a node's path", "serve --data=~/lockstep", `--data: "~/lockstep" is not expanded`, exitcode.Usage},
		{"tilde in a CA directory", "certs ca add --dir=~/pki", `--dir: "~/pki" is not expanded`, exitcode.Usage},
		{"no nodes", "dev --nodes 0", "invalid --nodes 0: must be between 1 and 9", exitcode.Usage},
		{"too many nodes", "dev --nodes 12", "invalid --nodes 12: must be between 1 and 9", exitcode.Usage},
		{"wildcard host", "dev --insecure-host 0.0.0.0", "invalid --insecure-host", exitcode.Usage},
		{"host with a port", "dev --insecure-host locks:7411", "invalid --insecure-host", exitcode.Usage},
		{"remote Redis", "dev --redis 0.0.0.0:6379", "add --insecure-host", exitcode.Usage},
		{"no level", "dev --log-level lound", "is not one of debug, info, warn, error", exitcode.Usage},
		{"no node id", "certs node", "ID is missing", exitcode.Usage},
		{"bad node id", "certs node N1", `"N1" is not a node ID`, exitcode.Usage},
		{"bad name of a cluster", "certs init --cluster ../x", `"../x" is not a cluster name`, exitcode.Usage},
		{"endpoint without a port", "certs client x --endpoints 10.0.0.1", "use host:port", exitcode.Usage},
		{"nothing to renew", "certs renew", "DIR is missing", exitcode.Usage},
		{"two CAs to use", "certs ca use a b", `unexpected argument "b"`, exitcode.Usage},
		{"no CA to replace", "certs ca add --dir /no/such", "to create one: `lockstepd certs init`", exitcode.InvalidConfig},
		{"no CA", "certs client x --ca-dir /no/such", "to create one: `lockstepd certs init`", exitcode.InvalidConfig},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			assert.Equal(t, c.code, runCommandLine(strings.Fields(c.args), &out, &errs))
			assert.Contains(t, errs.String(), c.want)
		})
	}
}

// The client directory must be self-contained.
func TestClientDirIsRelocatable(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun := func(args string) string {
		var out, errs bytes.Buffer
		require.Equal(t, exitcode.OK, runCommandLine(strings.Fields(args), &out, &errs), errs.String())
		return out.String()
	}
	mustRun("certs init --cluster orders")
	assert.Contains(t, mustRun("certs client backup --dir alone"), "lockstep config add orders --endpoints")
	assert.Contains(t, mustRun("certs client backup --dir client --endpoints 10.0.0.1:7411,10.0.0.2:7411"), "/etc/lockstep")
	elsewhere := filepath.Join(t.TempDir(), "lockstep")
	require.NoError(t, os.Rename("client", elsewhere))
	found, err := clientconfig.Resolve(clientconfig.Options{ConfigFile: filepath.Join(elsewhere, "client.yaml"), Cluster: "orders"})
	require.NoError(t, err)
	assert.Equal(t, []string{"10.0.0.1:7411", "10.0.0.2:7411"}, found.Endpoints)
	_, err = found.ReadCredentials()
	require.NoError(t, err)
}

// A group may read the private key only if the key belongs to root.
func TestKeyReadableByOthersIsRejected(t *testing.T) {
	key := filepath.Join(t.TempDir(), "node-key.pem")
	require.NoError(t, os.WriteFile(key, nil, 0o600))
	for mode, ok := range map[os.FileMode]bool{
		0o600: true, 0o400: true, 0o640: os.Getuid() == 0, 0o440: os.Getuid() == 0, 0o660: false, 0o644: false, 0o604: false,
	} {
		require.NoError(t, os.Chmod(key, mode))
		assert.Equal(t, ok, checkKeyPermissions(key) == nil, "%v", mode)
	}
}

// Each CA rotation command prints the next step.
func TestCARotationPrintsNextStep(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRun := func(args string) string {
		var out, errs bytes.Buffer
		require.Equal(t, exitcode.OK, runCommandLine(strings.Fields(args), &out, &errs), errs.String())
		return out.String()
	}
	mustRun("certs init --cluster orders")
	mustRun("certs node n1 --dir n1")
	mustRun("certs client backup --dir client")
	assert.NotContains(t, mustRun("certs ca"), "Next:")
	assert.Contains(t, mustRun("certs ca add"), `run "lockstepd certs ca use"`)
	assert.Contains(t, mustRun("certs ca add"), "nothing has changed")
	assert.Contains(t, mustRun("certs ca use"), `run "lockstepd certs ca drop"`)
	renewed := mustRun("certs renew n1 client")
	assert.Contains(t, renewed, "n1: renewed the certificate for node/n1 (CA")
	assert.Contains(t, renewed, "client: renewed the certificate for backup ")
	assert.NotContains(t, mustRun("certs ca drop"), "Next:")

	var out, errs bytes.Buffer
	assert.Equal(t, exitcode.InvalidConfig, runCommandLine([]string{"certs", "renew", "elsewhere", "n1"}, &out, &errs))
	assert.Contains(t, errs.String(), "elsewhere has neither node.pem nor client.pem")
	assert.Contains(t, out.String(), "n1: renewed", "the others are renewed")
}

// The error must not suggest deleting another node's directory, which may hold the only copy of its data.
func TestForeignDataDirOmitsRemovalHint(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	s := nodeconfig.New()
	s.NodeID, s.ClusterName, s.DataDir, s.Disk.MinFreeSpace = "n2", "orders", t.TempDir(), 0
	d, err := openDataDir(&s.Settings, logger)
	require.NoError(t, err)
	_, err = openDataDir(&s.Settings, logger)
	require.ErrorIs(t, err, disk.ErrLocked)
	require.ErrorContains(t, err, "this node is already running")
	require.ErrorContains(t, recoverCluster(t.Context(), &s.Settings, "", recoverOptions{acceptDataLoss: false}, io.Discard),
		"stop this node first")
	s.NodeID = "n3"
	for _, running := range []bool{true, false} {
		_, err = openDataDir(&s.Settings, logger)
		require.ErrorContains(t, err, "is the data directory of node n2")
		require.ErrorContains(t, err, "Do not remove")
		assert.Equal(t, exitcode.InvalidConfig, exitCodeForError(err))
		if running {
			require.NoError(t, d.Close())
		}
	}
}

func TestExitCodeForError(t *testing.T) {
	for _, c := range []struct {
		name string
		err  error
		want exitcode.Code
	}{
		{"settings", nodeconfig.ErrInvalidConfig, exitcode.InvalidConfig},
		{"foreign directory", disk.ErrIdentityMismatch, exitcode.InvalidConfig},
		{"directory in use", disk.ErrLocked, exitcode.ResourceBusy},
		{"damaged", disk.ErrCorrupt, exitcode.DiskFailure},
		{"old copy", nodes.ErrDiskDisabled, exitcode.DiskFailure},
		{"too little space", disk.ErrNoSpace, exitcode.DiskFull},
		{"no space", &os.PathError{Op: "write", Err: syscall.ENOSPC}, exitcode.DiskFull},
		{"failing disk", &os.PathError{Op: "sync", Err: syscall.EIO}, exitcode.DiskFailure},
		{"dev directory in use", localcluster.ErrInUse, exitcode.ResourceBusy},
		{"dev directory of something else", localcluster.ErrDataDirUnusable, exitcode.InvalidConfig},
		{"anything else", errors.New("?"), exitcode.Failure},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, exitCodeForError(fmt.Errorf("wrapped: %w", c.err)))
		})
	}
}

// 203.0.113.7 is reserved for documentation, so it is never a local address.
func TestNonLocalAddressIsRetryable(t *testing.T) {
	for _, s := range []nodeconfig.Settings{
		{Listen: "203.0.113.7:7411"},
		{Listen: "127.0.0.1:0", Admin: nodeconfig.Admin{ListenAddress: "203.0.113.7:7421"}},
	} {
		_, err := openSockets(&s)
		require.Regexp(t, `203\.0\.113\.7:74\d+ is not an address on this machine`, err)
		assert.Equal(t, exitcode.ResourceBusy, exitCodeForError(err))
	}
}

func TestHaltExitCodes(t *testing.T) {
	const segment = nodeconfig.ByteSize(16 << 20)
	for _, c := range []struct {
		name   string
		reason error
		free   nodeconfig.ByteSize
		want   exitcode.Code
	}{
		{"full", &raftwire.StoreError{Err: syscall.ENOSPC}, 1 << 40, exitcode.DiskFull},
		{"full, said otherwise", &raftwire.StoreError{Err: errors.New("segment is sealed")}, 1 << 20, exitcode.DiskFull},
		{"failed sync", &raftwire.StoreError{Err: syscall.EIO}, 1 << 40, exitcode.DiskFailure},
		{"stalled", &raftwire.StoreError{Err: errors.New("a write has taken longer than 10s")}, 1 << 40, exitcode.DiskFailure},
		{"old copy", nodes.ErrDiskDisabled, 1 << 40, exitcode.DiskFailure},
		{"watchdog", errors.New("the leadership-transfer flag sticks"), 1 << 40, exitcode.Halted},
		{"words decide nothing", errors.New("the store on this disk: no space left on device"), 1 << 40, exitcode.Halted},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, haltExitCode(c.reason, c.free, segment))
		})
	}
}
