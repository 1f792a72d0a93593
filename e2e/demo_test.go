package e2e

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/e2e/harness"
)

func TestDemoCreatesLockProblemsAndCleansUp(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	demo := c.StartCLI(t, "demo")
	out := awaitCLIOutput(t, c, "is itself waiting for /demo-shop/db/schema, in a nested session", "explain", "/demo-shop/deploy/production")
	assert.Regexp(t, `Link: +https://ci.example.com/`, out)
	assert.Contains(t, requireCLIExit(t, c, 75, "demo"), "another demo seems to be running")
	awaitCLIOutput(t, c, "transfer waited for /demo-shop/accounts/", "deadlocks")
	awaitCLIOutput(t, c, "Unless it recovers", "explain", "/demo-shop/reports/sales")
	awaitCLIOutput(t, c, "/demo-shop/search/shard-23", "locks", "/demo-shop")
	requireCLIExit(t, c, 0, "lock", "/demo", "--wait", "5s", "--", "true") // the next step of the README

	requireCLIExit(t, c, 0, "release", "/demo-shop/db/schema", "--force")
	awaitCLIOutput(t, c, "check-schema", "history", "/demo-shop/db/schema")
	demo.WaitLineWithPrefix(t, "lockstep: the migration released its lock")
	requireCLIExit(t, c, 0, "release", "/demo-shop/running", "--force")

	demo.Signal(t, syscall.SIGINT)
	assert.Zero(t, demo.Wait(t))
	assert.NotContains(t, requireCLIExit(t, c, 0, "locks"), "/demo-shop/")
}
