package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/gateway/redis"
)

func TestMalformedRedisKeyPathWarns(t *testing.T) {
	warning := func(args ...string) string {
		var stderr strings.Builder
		root := rootCommand(cli.Output{Stderr: &stderr})
		require.NoError(t, root.ParseFlags(args))
		root.PersistentPreRun(root, root.Flags().Args())
		return stderr.String()
	}
	assert.Contains(t, warning("/redis/3/jobs/at night"), redis.LockPathForKey(3, "jobs/at night"))
	assert.Contains(t, warning("team", "/redis/0/orders:*"), "not a pattern")
	assert.Empty(t, warning(redis.LockPathForKey(0, "a/b"), "/redis/0/", "/redis/prod/a/b", "--", "/redis/0/a/b"))
}
