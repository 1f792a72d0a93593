// Package testenv skips tests that are slow or missing a dependency, and loads release compatibility
// fixtures. It is only imported by tests.
//
// Skip messages use one of two forms so that the skips tool can group them: "needs X", where X is the
// missing dependency, or "not with -short: WHY".
package testenv

import (
	"database/sql"
	"os/exec"
	"slices"
	"testing"
)

// FindBinaryOrSkip returns the path of the named executable or the first installed alternative. It skips the
// test if none is found.
func FindBinaryOrSkip(t testing.TB, name string, alternatives ...string) string {
	t.Helper()
	for _, candidate := range append([]string{name}, alternatives...) {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	t.Skip("needs " + name)
	return ""
}

// SkipIfShort skips the test under -short, which `make test` uses. why explains what makes the test slow.
func SkipIfShort(t testing.TB, why string) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: " + why)
	}
}

// SkipWithoutSQLite skips the test unless the SQLite driver is linked. The driver takes a minute to compile, so
// test packages import it in a file with the sqlite build tag, which `make test` does not set.
func SkipWithoutSQLite(t testing.TB) {
	t.Helper()
	if !slices.Contains(sql.Drivers(), "sqlite") {
		t.Skip("needs -tags sqlite (make ci)")
	}
}
