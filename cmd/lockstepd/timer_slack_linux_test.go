package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReexecUsesOnlyPathsOfRunningBinary(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	dir := t.TempDir()
	link := filepath.Join(dir, "lockstepd")
	require.NoError(t, os.Symlink(self, link))
	t.Setenv("PATH", dir)
	for _, command := range []string{link, "lockstepd"} {
		path, found := findRunningBinary(command)
		assert.True(t, found, command)
		assert.Equal(t, link, path, "the process must keep the name of the symlink")
	}

	require.NoError(t, os.Remove(link))
	_, found := findRunningBinary(link)
	assert.False(t, found, "deleted binary")
	require.NoError(t, os.WriteFile(link, []byte("#!/bin/sh\n"), 0o700))
	_, found = findRunningBinary(link)
	assert.False(t, found, "replaced binary")
}
