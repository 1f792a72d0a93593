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
	for name, causeAndRepair := range map[string]func(*testing.T, splitBrainCluster){
		"a replica differs": testDivergedReplica, "a second process": testSecondProcessOnCopiedDisk,
		"an old copy": testRestartOnStaleDiskCopy, "a rival": testOldClusterReturnsAfterRecovery,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := splitBrainCluster{Cluster: harness.StartCluster(t, harness.Options{})}
			c.healthyNode = c.WaitLeader(t)
			c.victimNode = c.Followers(c.healthyNode)[0]
			c.mustRun(t, "set", "/config", "precious")
			c.mustRun(t, "status", "--wait", "20s")

			causeAndRepair(t, c)

			for _, n := range c.Nodes {
				harness.Eventually(t, "the end of the report", func() bool { return scrapeSplitBrainKind(t, n) == "" })
			}
			require.NotContains(t, c.mustRun(t, "status", "--wait", "20s"), "split brain")
			require.Equal(t, "precious", c.readValueFromVictim(t))
		})
	}
}

type splitBrainCluster struct {
	*harness.Cluster
	healthyNode, victimNode *harness.Node
}

func testDivergedReplica(t *testing.T, c splitBrainCluster) {
	cfg := disk.DefaultConfig()
	cfg.Directory = c.FileLayout().NodeDataDir(c.victimNode.Name)
	c.victimNode.Kill(t)
	var err error
	cfg.Identity, err = disk.ReadIdentity(cfg.Directory)
	require.NoError(t, err)
	d, err := disk.Open(cfg, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	nodestest.CorruptReplica(t, d.RaftStores(), "precious")
	require.NoError(t, d.Close())
	c.victimNode.Start(t)
	c.awaitSplitBrainReport(t, "diverged_replica", "only "+c.victimNode.Name+" differs")
	require.Equal(t, "PRECIOUS", c.readValueFromVictim(t))

	c.victimNode.Kill(t)
	c.replaceVictimDisk(t)
}

func testSecondProcessOnCopiedDisk(t *testing.T, c splitBrainCluster) {
	address := harness.FreeAddress(t)
	second := harness.StartProcess(t, harness.Command{
		Path: harness.BinaryPath(t, "lockstepd"),
		Args: c.FileLayout().ServeArgs(c.victimNode.Name, "--data", c.copyVictimDisk(t),
			"--listen", address, "--advertise", c.victimNode.Address, "--admin-listen", ""),
	})
	c.awaitSplitBrainReport(t, "copied_disk", "a second process on 127.0.0.1 is using a copy of the disk of "+c.victimNode.Name)

	second.Kill(t)
}

func testRestartOnStaleDiskCopy(t *testing.T, c splitBrainCluster) {
	old := c.copyVictimDisk(t)
	c.victimNode.Kill(t)
	c.WipeNodeData(t, c.victimNode)
	require.NoError(t, os.Rename(old, c.FileLayout().NodeDataDir(c.victimNode.Name)))
	c.victimNode.Start(t)
	require.NotZero(t, c.victimNode.Process.Wait(t))
	c.awaitSplitBrainReport(t, "copied_disk", c.victimNode.Name+" was started on an old copy of its disk")

	c.replaceVictimDisk(t)
}

// testOldClusterReturnsAfterRecovery recovers the cluster from one node, then restarts the two
// nodes that were presumed lost.
func testOldClusterReturnsAfterRecovery(t *testing.T, c splitBrainCluster) {
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	recovery := harness.StartProcess(t, harness.Command{
		Path: harness.BinaryPath(t, "lockstepd"),
		Args: []string{"recover", "--config", c.FileLayout().NodeConfigPath(c.healthyNode.Name), "--accept-loss", "--old-cluster-stopped"},
	})
	require.Zero(t, recovery.Wait(t), recovery.Output())
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.awaitSplitBrainReport(t, "rival_cluster", c.victimNode.Name+" belongs to another cluster with the same name")
	harness.Eventually(t, "the report of the other side", func() bool { return scrapeSplitBrainKind(t, c.victimNode) == "rival_cluster" })
	code, out := c.RunCLI(t, "status", "--endpoints", c.victimNode.Address)
	require.Equal(t, 70, code, out)

	earlier := c.Followers(c.healthyNode)
	for _, n := range earlier {
		n.Kill(t)
		c.WipeNodeData(t, n)
	}
	for _, n := range earlier {
		n.Start(t)
		c.mustRun(t, "members", "add", n.Name, n.Address)
	}
}

func (c splitBrainCluster) mustRun(t *testing.T, args ...string) string {
	t.Helper()
	code, out := c.RunCLI(t, args...)
	require.Zero(t, code, out)
	return out
}

func (c splitBrainCluster) readValueFromVictim(t *testing.T) string {
	t.Helper()
	return c.mustRun(t, "get", "/config", "--stale", "1m", "--endpoints", c.victimNode.Address)
}

func (c splitBrainCluster) copyVictimDisk(t *testing.T) string {
	t.Helper()
	c.victimNode.Kill(t)
	directory := t.TempDir()
	require.NoError(t, os.CopyFS(directory, os.DirFS(c.FileLayout().NodeDataDir(c.victimNode.Name))))
	c.victimNode.Start(t)
	c.mustRun(t, "status", "--wait", "20s")
	return directory
}

func (c splitBrainCluster) replaceVictimDisk(t *testing.T) {
	t.Helper()
	c.WipeNodeData(t, c.victimNode)
	c.victimNode.Start(t)
	c.mustRun(t, "members", "replace", c.victimNode.Name)
}

// awaitSplitBrainReport waits until the metric, the table and the JSON document report a split brain.
func (c splitBrainCluster) awaitSplitBrainReport(t *testing.T, kind, sentence string) {
	t.Helper()
	harness.Eventually(t, "the metric", func() bool { return scrapeSplitBrainKind(t, c.healthyNode) == kind })
	harness.Eventually(t, "the status to say: "+sentence, func() bool {
		code, out := c.RunCLI(t, "status", "--endpoints", c.healthyNode.Address)
		return code == 70 && containsAll(out, sentence)
	})
	code, out := c.RunCLI(t, "status", "--endpoints", c.healthyNode.Address, "-o", "json")
	require.Equal(t, 70, code, out)
	var document struct {
		SplitBrain []admin.SplitBrain `json:"split_brain"`
	}
	require.NoError(t, json.Unmarshal([]byte(out), &document))
	require.NotEmpty(t, document.SplitBrain, out)
	require.Equal(t, kind, document.SplitBrain[0].Kind)
}

var splitBrainMetricPattern = regexp.MustCompile(`\nlockstep_split_brain\{kind="(\w+)"\} 1`)

// scrapeSplitBrainKind returns the split-brain kind in a node's metrics, "" if there is none, or the error
// message if scraping fails.
func scrapeSplitBrainKind(t *testing.T, n *harness.Node) (kind string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.AdminAddress+"/metrics", nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	for _, match := range splitBrainMetricPattern.FindAllStringSubmatch(string(body), -1) {
		kind += match[1]
	}
	return kind
}
