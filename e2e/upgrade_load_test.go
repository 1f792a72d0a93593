//go:build unix

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// criticalSectionScript logs the client's name and token, and fails if two clients overlap.
const criticalSectionScript = `mkdir "$ROOM/inside" && echo "$LOCKSTEP_TOKEN $NAME" >>"$ROOM/log" && sleep 0.02 && rmdir "$ROOM/inside"`

// The loops run the critical section under a lock until the load is over, and the libraries hold a second
// lock all that time. They exit with an error if an acquire fails or a lock is lost.
const (
	cliLoop    = `until [ -e "$ROOM/over" ]; do "$PROGRAM" lock /upgrade/room --ttl "$TTL" -- sh -c "$CRITICAL" || exit 1; done`
	pythonLoop = `
import os, subprocess, lockstep
with lockstep.lock("/upgrade/kept/" + os.environ["NAME"]):
    while not os.path.exists(os.environ["ROOM"] + "/over"):
        with lockstep.lock("/upgrade/room") as grant:
            subprocess.run(["sh", "-c", os.environ["CRITICAL"]], env={**os.environ, "LOCKSTEP_TOKEN": str(grant.token)}, check=True)
`
	typescriptLoop = `
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";
const { env } = process;
const { lock } = await import(env.SOURCE + "/client/typescript/dist/index.js");
await lock("/upgrade/kept/" + env.NAME, async () => {
  while (!existsSync(env.ROOM + "/over")) {
    await lock("/upgrade/room", (grant) => execSync(env.CRITICAL, { env: { ...env, LOCKSTEP_TOKEN: String(grant.token) } }));
  }
});
`
	javaLoop = `
import lockstep.client.*;
void main() throws Exception {
    try (LockstepClient client = LockstepClient.create(); Grant kept = client.acquire("/upgrade/kept/" + System.getenv("NAME"))) {
        while (!Files.exists(Path.of(System.getenv("ROOM"), "over"))) {
            try (Grant grant = client.acquire("/upgrade/room")) {
                ProcessBuilder critical = new ProcessBuilder("sh", "-c", System.getenv("CRITICAL")).inheritIO();
                critical.environment().put("LOCKSTEP_TOKEN", Long.toString(grant.token()));
                if (critical.start().waitFor() != 0) throw new IllegalStateException("two holders");
            }
        }
    }
}
`
	goLoop = `package main

import ("context"; "fmt"; "log"; "os"; "os/exec"; "lockstep/client")

func main() {
	c, err := client.Open(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	critical := func(_ context.Context, g *client.Grant) error {
		cmd := exec.Command("sh", "-c", os.Getenv("CRITICAL"))
		cmd.Env = append(os.Environ(), fmt.Sprint("LOCKSTEP_TOKEN=", g.Token()))
		return cmd.Run()
	}
	err = c.Do(context.Background(), "/upgrade/kept/"+os.Getenv("NAME"), func(ctx context.Context, _ *client.Grant) error {
		for {
			if _, err := os.Stat(os.Getenv("ROOM") + "/over"); err == nil {
				return nil
			}
			if err := c.Do(ctx, "/upgrade/room", critical); err != nil {
				return err
			}
		}
	})
	if err != nil {
		log.Fatal(err)
	}
}
`
)

// lockLoopCommand returns the command that runs the loop with one of a build's clients.
func lockLoopCommand(t *testing.T, b lockstepBuild, kind string) []string {
	t.Helper()
	save := func(name, source string) string {
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, []byte(source), 0o600))
		return file
	}
	switch kind {
	case "python":
		return []string{testenv.FindBinaryOrSkip(t, "python3"), "-c", pythonLoop}
	case "typescript":
		return []string{testenv.FindBinaryOrSkip(t, "node"), save("loop.mjs", typescriptLoop)}
	case "java":
		target := filepath.Join(b.sourceDir, "client/java/target")
		return []string{testenv.FindBinaryOrSkip(t, "java"), "-cp", target + "/classes:" + target + "/dependency/*", save("Loop.java", javaLoop)}
	case "go":
		binary := filepath.Join(t.TempDir(), "loop")
		out, err := exec.CommandContext(t.Context(), "go", "build", "-C", b.sourceDir, "-o", binary, save("loop.go", goLoop)).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return []string{binary}
	default:
		return []string{"/bin/sh", "-c", cliLoop}
	}
}

// startLockLoop lets one of a build's clients compete for the lock.
func (u *rollingUpgrade) startLockLoop(t *testing.T, b lockstepBuild, kind string) *harness.Process {
	t.Helper()
	name, command := b.name+"-"+kind, lockLoopCommand(t, b, kind)
	u.lockLoops[name] = harness.StartProcess(t, harness.Command{Path: command[0], Args: command[1:], Env: []string{
		"LOCKSTEP_DATA=" + u.DataDir, "ROOM=" + u.roomDir, "CRITICAL=" + criticalSectionScript, "NAME=" + name,
		"PROGRAM=" + b.cli, "SOURCE=" + b.sourceDir, "PYTHONPATH=" + b.sourceDir + "/client/python", "TTL=" + upgradeSessionTTL.String(),
	}})
	return u.lockLoops[name]
}

// startLoad starts clients that acquire and release locks. The returned function stops them and checks that
// every acquire succeeded, no holders overlapped, no locks were lost, and tokens increased.
func (u *rollingUpgrade) startLoad(t *testing.T) (stop func()) {
	t.Helper()
	dir, loops := u.roomDir, u.lockLoops
	kinds := []string{"cli", "python"}
	if os.Getenv(envEarlierBuild) != "" {
		kinds = append(kinds, "go", "java", "typescript")
	}
	for _, kind := range kinds {
		loop := u.startLockLoop(t, u.oldBuild, kind)
		harness.Eventually(t, "the old "+kind+" client to get the lock", func() bool {
			require.False(t, loop.Exited(), loop.Output())
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			return strings.Contains(string(log), u.oldBuild.name+"-"+kind)
		})
	}
	u.startLockLoop(t, u.newBuild, "cli")
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	var stopped atomic.Bool
	var lost atomic.Int32
	var intervals harness.GrantIntervals
	var workers sync.WaitGroup
	for i := range 4 {
		cl := u.NewClient(t, client.WithRequestTimeout(0))
		session, err := cl.NewSession(ctx, client.WithTTL(upgradeSessionTTL))
		require.NoError(t, err)
		w := lockWorker{
			name: fmt.Sprint(i), client: cl, path: fmt.Sprint("/upgrade/workers/", i%2), intervals: &intervals,
			lostLockCount: &lost, session: session,
		}
		workers.Go(func() {
			for !stopped.Load() && ctx.Err() == nil {
				if err := w.runRound(ctx); err != nil && ctx.Err() == nil {
					assert.NoError(t, err)
					return
				}
			}
		})
	}
	t.Cleanup(func() { // if the test has failed
		cancel()
		workers.Wait()
	})
	return func() {
		stopped.Store(true)
		workers.Wait()
		assert.Zero(t, lost.Load(), "locks lost")
		require.NoError(t, intervals.CheckMutualExclusion())
		require.NoError(t, os.WriteFile(filepath.Join(dir, "over"), nil, 0o600))
		for _, loop := range loops {
			assert.Zero(t, loop.Wait(t), loop.Output())
		}
		log, err := os.ReadFile(filepath.Join(dir, "log"))
		require.NoError(t, err)
		entries := map[string]int{}
		var last uint64
		for line := range strings.Lines(string(log)) {
			token, name, _ := strings.Cut(strings.TrimSpace(line), " ")
			entries[name]++
			require.Greater(t, mustParseUint(t, token), last, "a token did not rise")
			last = mustParseUint(t, token)
		}
		for name := range loops {
			assert.Greater(t, entries[name], 10, name)
		}
		t.Logf("%d grants in Go, and in other processes %v", len(intervals.All()), entries)
	}
}
