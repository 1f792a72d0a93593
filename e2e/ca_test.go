//go:build unix

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// Follow the CA rotation procedure in docs/operate/tls.md. Neither existing nor new clients may be
// affected. Every other rotation starts by deleting the CA directory.
func TestRepeatedCARotationUnderLoad(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	const replacements, clients = 12, 8
	const pause = 20 * time.Millisecond // leaves time for the commands on a small machine
	c := harness.StartCluster(t, harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	var stopped atomic.Bool
	var rounds atomic.Int64
	var holders, last [3]atomic.Uint64 // number of holders, and the latest token
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stopped.Store(true)
	for i := range clients {
		cl := c.NewClient(t)
		wg.Go(func() {
			session, err := cl.NewSession(ctx)
			if !assert.NoError(t, err) {
				return
			}
			kept, err := session.Lock(fmt.Sprintf("/kept/%d", i)).Acquire(ctx)
			if !assert.NoError(t, err) {
				return
			}
			for !stopped.Load() {
				if err := session.Lock(fmt.Sprintf("/shared/%d", i%3)).Do(ctx, func(_ context.Context, g *client.Grant) error {
					assert.EqualValues(t, 1, holders[i%3].Add(1), "holders")
					assert.Greater(t, uint64(g.Token()), last[i%3].Swap(uint64(g.Token())))
					holders[i%3].Add(^uint64(0))
					return nil
				}); !assert.NoError(t, err) {
					return
				}
				rounds.Add(1)
				time.Sleep(pause)
			}
			assert.True(t, kept.Held(), "the lock of client %d", i)
			assert.NoError(t, session.End(ctx))
		})
	}
	wg.Go(func() {
		for !stopped.Load() {
			if code, out := c.RunCLI(t, "lock", "/command", "--", "true"); !assert.Zero(t, code, out) {
				return
			}
			time.Sleep(10 * pause)
		}
	})

	run := func(args ...string) {
		p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: append([]string{"certs"}, args...)})
		require.Zero(t, p.Wait(t), p.Output())
	}
	pki, certDirs := filepath.Join(c.DataDir, "pki"), []string{filepath.Join(c.DataDir, "client")}
	for _, n := range c.Nodes {
		certDirs = append(certDirs, filepath.Join(c.DataDir, n.Name))
	}
	keyLost := false
	// step runs a command, renews all certificates, and waits until the nodes use them.
	step := func(name string, done func(*admin.Certificates) bool) {
		run("ca", name, "--dir", pki)
		if keyLost && name == "add" {
			for _, dir := range certDirs {
				runBashScript(t, dir, "cp ../pki/ca.pem next; mv next ca.pem")
			}
		} else {
			run(append([]string{"renew", "--ca-dir", pki}, certDirs...)...)
		}
		for _, n := range c.Nodes {
			n.Process.Signal(t, syscall.SIGHUP)
		}
		harness.Eventually(t, name+" on all nodes", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool {
				s := c.NodeStatus(n)
				return s == nil || !done(s.Certificates)
			})
		})
	}
	first := c.NodeStatus(c.Nodes[0]).Certificates.Issuer
	former := first
	began := time.Now()
	for i := range replacements {
		keyLost = i%2 == 1
		if keyLost {
			runBashScript(t, c.DataDir, "rm -r pki; mkdir pki; cp n1/ca.pem pki")
		}
		before := rounds.Load()
		step("add", func(now *admin.Certificates) bool { return len(now.CAs) == 2 && now.Issuer == former })
		step("use", func(now *admin.Certificates) bool { return now.Issuer != former })
		step("drop", func(now *admin.Certificates) bool { return len(now.CAs) == 1 })
		former = c.NodeStatus(c.Nodes[0]).Certificates.Issuer
		harness.Eventually(t, "clients go on", func() bool { return rounds.Load() > before })
	}
	require.NotEqual(t, first, former)
	t.Logf("%d replacements in %v, %d locks meanwhile", replacements, time.Since(began).Round(time.Millisecond), rounds.Load())
}
