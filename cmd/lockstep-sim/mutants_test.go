package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const oraclePlansDir = "../../sim/testdata/oracles/"

// runWithMutants runs a command on the build with mutants, and returns its exit code and output.
func runWithMutants(t *testing.T, args ...string) (int, string) {
	t.Helper()
	world := os.Getenv("LOCKSTEP_MUTANT_WORLD")
	if world == "" {
		t.Skip("`make mutants` builds the mutants and runs this")
	}
	var out bytes.Buffer
	flag := "--native"
	if filepath.Ext(world) == ".wasm" {
		flag = "--guest"
	}
	code := runCommandLine(append(args, flag, world), &out, &out)
	return code, out.String()
}

func TestWithMutants(t *testing.T) {
	runWithMutants(t, "version") // skip once instead of in each subtest

	t.Run("a stored history has the verdict of its run", func(t *testing.T) {
		for mutant, want := range map[string]int{"": 0, "valid-until-told": 10} {
			file := filepath.Join(t.TempDir(), "run.jsonl")
			code, out := runWithMutants(t, "run", "--plan", oraclePlansDir+"exclusion.plan", "--with-mutant",
				mutant, "--history", file, "--no-shrink")
			require.Equal(t, want, code, out)
			code, out = runWithMutants(t, "check", file)
			require.Equal(t, want, code, out)
			assert.Equal(t, want != 0, strings.Contains(out, "exclusion        SAFETY"))
		}
	})

	t.Run("a survivor fails the command", func(t *testing.T) {
		// Only federations can expose this mutant, and the first seed has a single cluster.
		code, out := runWithMutants(t, "mutants", "--run", "give-during-lock-delay", "--seeds", "1", "--plans", "")
		assert.Equal(t, exitFailure, code, out)
		assert.Contains(t, out, "not caught: give-during-lock-delay")
	})
}

func TestShardsPartitionTheMutants(t *testing.T) {
	var names []string
	for day := 1; day <= 7; day++ {
		shard, err := selectMutants("", fmt.Sprintf("%d/7", day))
		require.NoError(t, err)
		for _, m := range shard {
			names = append(names, m.Name)
		}
	}
	assert.ElementsMatch(t, mutantNames(), names)
}
