package e2e

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/e2e/harness"
)

func TestDemoShowsTroublesAndCleansUp(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	demo := c.CLI(t, "demo")
	out := tells(t, c, "is itself waiting for /demo/db/schema, in a nested session", "explain", "/demo/deploy/production")
	assert.Regexp(t, `Link: +https://ci.example.com/`, out)
	assert.Contains(t, ends(t, c, 75, "demo"), "another demo seems to be running")
	tells(t, c, "transfer waited for /demo/accounts/", "deadlocks")
	tells(t, c, "Unless it comes back", "explain", "/demo/reports/sales")
	tells(t, c, "/demo/search/shard-23", "locks", "/demo")

	ends(t, c, 0, "release", "/demo/db/schema", "--force")
	tells(t, c, "check-schema", "history", "/demo/db/schema")
	demo.Line(t, "lockstep: the migration has given up its lock")

	demo.Signal(t, syscall.SIGINT)
	assert.Zero(t, demo.Wait(t))
	assert.NotContains(t, ends(t, c, 0, "locks"), "/demo/")
}
