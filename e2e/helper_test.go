//go:build unix

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

const (
	envHelperRole = "LOCKSTEP_E2E_ROLE"
	envLockPath   = "LOCKSTEP_E2E_PATH"
	envSessionTTL = "LOCKSTEP_E2E_TTL"
	// envResourceURL is the URL of a resource to which the holder may be told to write.
	envResourceURL = "LOCKSTEP_E2E_RESOURCE"

	roleLockHolder = "holder"
	// suspendDetectionGap is the pause after which the holder concludes that it was stopped.
	suspendDetectionGap = 500 * time.Millisecond
)

// startHolderProcess starts a process that acquires the lock and holds it. It prints
//
//	granted TOKEN                once
//	considers valid UNIXNANO     each time the validity was extended
//	woke held=BOOL               after it was stopped
//	wrote held=BOOL answer=TEXT  after it received the line "write"
func startHolderProcess(t *testing.T, c *harness.Cluster, path string, ttl time.Duration, resource string) *harness.Process {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	return harness.StartProcess(t, harness.Command{
		Path: self,
		Env: []string{
			envHelperRole + "=" + roleLockHolder, "LOCKSTEP_DATA=" + c.DataDir, envLockPath + "=" + path,
			envSessionTTL + "=" + ttl.String(), envResourceURL + "=" + resource,
		},
	})
}

func runHelperProcess(role string) int {
	run := map[string]func() error{roleLockHolder: runLockHolder, roleAttacker: runAttacker, roleRangeMover: runRangeMover}[role]
	if run == nil {
		fmt.Println("no such role:", role)
		return 1
	}
	if err := run(); err != nil {
		fmt.Println("failed:", err)
		return 1
	}
	return 0
}

func runLockHolder() error {
	ctx := context.Background()
	ttl, err := time.ParseDuration(os.Getenv(envSessionTTL))
	if err != nil {
		return err
	}
	c, err := client.Open(ctx)
	if err != nil {
		return err
	}
	session, err := c.NewSession(ctx, client.WithTTL(ttl), client.WithLabel("holder"))
	if err != nil {
		return err
	}
	grant, err := session.Lock(os.Getenv(envLockPath)).Acquire(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("granted %v\n", grant.Token())
	commands := make(chan string)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			commands <- lines.Text()
		}
	}()
	reportGrantValidity(grant, commands)
	return nil
}

// reportGrantValidity reports the grant's validity, and never returns.
func reportGrantValidity(grant *client.Grant, commands <-chan string) {
	tick := time.NewTicker(2 * time.Millisecond)
	var valid time.Time
	last := time.Now()
	for {
		// Call Held before reading the clock, because the first result after a pause is the one under test.
		held := grant.Held()
		now := time.Now()
		if now.Sub(last) > suspendDetectionGap {
			fmt.Printf("woke held=%v\n", held)
		}
		last = now
		if until := grant.HeldUntil(); until.After(valid) {
			valid = until
			fmt.Printf("considers valid %d\n", now.Add(until.Sub(now)).UnixNano())
		}
		select {
		case <-tick.C:
		case command := <-commands:
			if command == "write" {
				fmt.Printf("wrote held=%v answer=%s\n", grant.Held(), writeToResource(grant))
			}
		}
	}
}

// writeToResource writes to the resource without checking the grant's validity.
func writeToResource(grant *client.Grant) string {
	body := strings.NewReader(fmt.Sprintf("%v %v late", grant.Token(), grant.Floor()))
	response, err := http.Post(os.Getenv(envResourceURL), "text/plain", body)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return strconv.Itoa(response.StatusCode) + " " + strings.TrimSpace(string(text))
}

// lastValidUntil returns the latest time until which the process considered its grant valid.
func lastValidUntil(t *testing.T, p *harness.Process) time.Time {
	t.Helper()
	var last int64
	for _, line := range p.Lines() {
		if text, ok := strings.CutPrefix(line, "considers valid "); ok {
			n, err := strconv.ParseInt(text, 10, 64)
			require.NoError(t, err)
			last = max(last, n)
		}
	}
	require.NotZero(t, last, "the holder never valid")
	return time.Unix(0, last)
}
