package testenv

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// envRecordFixtureVersion is the environment variable that selects the version to record fixtures for. `make
// fixtures` sets it.
const envRecordFixtureVersion = "LOCKSTEP_RECORD"

// ForEachReleaseFixture runs check as a subtest for each testdata/releases/VERSION/NAME.json.gz
// file, and fails if there are none. Under `make fixtures`, it first calls record to create the
// current version's fixture.
func ForEachReleaseFixture[T any](t *testing.T, name string, record func(*testing.T) T, check func(*testing.T, T)) {
	t.Helper()
	path := func(version string) string { return filepath.Join("testdata", "releases", version, name+".json.gz") }
	if version := os.Getenv(envRecordFixtureVersion); version != "" {
		t.Run("record", func(t *testing.T) { writeFixture(t, path(version), record(t)) })
	}
	files, err := filepath.Glob(path("*"))
	require.NoError(t, err)
	require.NotEmpty(t, files, "run make fixtures")
	for _, file := range files {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) { check(t, readFixture[T](t, file)) })
	}
}

func writeFixture(t *testing.T, file string, value any) {
	t.Helper()
	require.False(t, t.Failed(), "not saving the fixture because the recording failed")
	var data bytes.Buffer
	zipped := gzip.NewWriter(&data)
	require.NoError(t, json.NewEncoder(zipped).Encode(value))
	require.NoError(t, zipped.Close())
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(t, os.WriteFile(file, data.Bytes(), 0o644))
}

func readFixture[T any](t *testing.T, file string) (value T) {
	t.Helper()
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	zipped, err := gzip.NewReader(bytes.NewReader(data))
	require.NoError(t, err)
	decoder := json.NewDecoder(zipped)
	decoder.DisallowUnknownFields() // a renamed field must not leave the test with nothing to check
	require.NoError(t, decoder.Decode(&value))
	require.NotEmpty(t, value)
	return value
}
