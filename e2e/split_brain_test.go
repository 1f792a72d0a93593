//go:build unix

package e2e

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
	"lockstep/nodes/disk"
	"lockstep/nodes/nodestest"
)

// TestSplitBrain causes each kind of split brain, and then follows "Split brain" in docs/troubleshoot/disaster-recovery.md.
func TestSplitBrain(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	for name, causeAndRepair := range map[string]func(*testing.T, splitCluster){
		"a replica differs": replicaDiffers, "a second process": secondProcessRuns, "an old copy": oldCopyReturns, "a rival": rivalServes,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := splitCluster{Cluster: harness.StartCluster(t, harness.Options{})}
			c.healthy = c.WaitLeader(t)
			c.victim = c.Followers(c.healthy)[0]
			c.succeed(t, "set", "/config", "precious")
			c.succeed(t, "status", "--wait", "20s")

			causeAndRepair(t, c)

			for _, n := range c.Nodes {
				harness.Eventually(t, "the end of the report", func() bool { return reportedKind(t, n) == "" })
			}
			require.NotContains(t, c.succeed(t, "status", "--wait", "20s"), "split brain")
			require.Equal(t, "precious", c.victimValue(t))
		})
	}
}

type splitCluster struct {
	*harness.Cluster
	healthy, victim *harness.Node
}

func replicaDiffers(t *testing.T, c splitCluster) {
	cfg := disk.DefaultConfig()
	cfg.Directory = c.Layout().NodeDataDir(c.victim.Name)
	c.victim.Kill(t)
	var err error
	cfg.Identity, err = disk.ReadIdentity(cfg.Directory)
	require.NoError(t, err)
	d, err := disk.Open(cfg, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	nodestest.CorruptReplica(t, d.RaftStores(), "precious")
	require.NoError(t, d.Close())
	c.victim.Start(t)
	c.awaitReport(t, "diverged_replica", "only "+c.victim.Name+" differs")
	require.Equal(t, "PRECIOUS", c.victimValue(t))

	c.victim.Kill(t)
	c.replaceDisk(t)
}

func secondProcessRuns(t *testing.T, c splitCluster) {
	address := harness.FreeAddress(t)
	second := harness.Start(t, harness.Command{
		Path: harness.Binary(t, "lockstepd"),
		Args: c.Layout().ServeArgs(c.victim.Name, "--data", c.copyDisk(t),
			"--listen", address, "--advertise", c.victim.Address, "--admin-listen", ""),
	})
	c.awaitReport(t, "copied_disk", "a second process on 127.0.0.1 is using a copy of the disk of "+c.victim.Name)

	second.Kill(t)
}

func oldCopyReturns(t *testing.T, c splitCluster) {
	old := c.copyDisk(t)
	c.victim.Kill(t)
	c.Wipe(t, c.victim)
	require.NoError(t, os.Rename(old, c.Layout().NodeDataDir(c.victim.Name)))
	c.victim.Start(t)
	require.NotZero(t, c.victim.Process.Wait(t))
	c.awaitReport(t, "copied_disk", c.victim.Name+" was started on an old copy of its disk")

	c.replaceDisk(t)
}

// rivalServes recovers the cluster from one node, then restarts the two nodes that were presumed lost.
func rivalServes(t *testing.T, c splitCluster) {
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	recovery := harness.Start(t, harness.Command{
		Path: harness.Binary(t, "lockstepd"),
		Args: []string{"recover", "--config", c.Layout().NodeConfigPath(c.healthy.Name), "--accept-loss", "--old-cluster-stopped"},
	})
	require.Zero(t, recovery.Wait(t), recovery.Output())
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.awaitReport(t, "rival_cluster", c.victim.Name+" belongs to another cluster with the same name")
	harness.Eventually(t, "the report of the other side", func() bool { return reportedKind(t, c.victim) == "rival_cluster" })
	code, out := c.Run(t, "status", "--endpoints", c.victim.Address)
	require.Equal(t, 70, code, out)

	earlier := c.Followers(c.healthy)
	for _, n := range earlier {
		n.Kill(t)
		c.Wipe(t, n)
	}
	for _, n := range earlier {
		n.Start(t)
		c.succeed(t, "members", "add", n.Name, n.Address)
	}
}

func (c splitCluster) succeed(t *testing.T, args ...string) string {
	t.Helper()
	code, out := c.Run(t, args...)
	require.Zero(t, code, out)
	return out
}

func (c splitCluster) victimValue(t *testing.T) string {
	t.Helper()
	return c.succeed(t, "get", "/config", "--stale", "1m", "--endpoints", c.victim.Address)
}

// copyDisk returns a copy of the victim's data directory.
func (c splitCluster) copyDisk(t *testing.T) string {
	t.Helper()
	c.victim.Kill(t)
	directory := t.TempDir()
	require.NoError(t, os.CopyFS(directory, os.DirFS(c.Layout().NodeDataDir(c.victim.Name))))
	c.victim.Start(t)
	c.succeed(t, "status", "--wait", "20s")
	return directory
}

func (c splitCluster) replaceDisk(t *testing.T) {
	t.Helper()
	c.Wipe(t, c.victim)
	c.victim.Start(t)
	c.succeed(t, "members", "replace", c.victim.Name)
}

// awaitReport waits until the metric, the table and the JSON document report a split brain.
func (c splitCluster) awaitReport(t *testing.T, kind, sentence string) {
	t.Helper()
	harness.Eventually(t, "the metric", func() bool { return reportedKind(t, c.healthy) == kind })
	harness.Eventually(t, "the status to say: "+sentence, func() bool {
		code, out := c.Run(t, "status", "--endpoints", c.healthy.Address)
		return code == 70 && contains(out, sentence)
	})
	code, out := c.Run(t, "status", "--endpoints", c.healthy.Address, "-o", "json")
	require.Equal(t, 70, code, out)
	var document struct {
		SplitBrain []admin.SplitBrain `json:"split_brain"`
	}
	require.NoError(t, json.Unmarshal([]byte(out), &document))
	require.NotEmpty(t, document.SplitBrain, out)
	require.Equal(t, kind, document.SplitBrain[0].Kind)
}

var splitBrainSeries = regexp.MustCompile(`\nlockstep_split_brain\{kind="(\w+)"\} 1`)

// reportedKind returns the split-brain kind in a node's metrics, "" if there is none, or the error
// message if scraping fails.
func reportedKind(t *testing.T, n *harness.Node) (kind string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Admin+"/metrics", nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	for _, match := range splitBrainSeries.FindAllStringSubmatch(string(body), -1) {
		kind += match[1]
	}
	return kind
}
