// Package testenv skips tests that are too slow or lack a dependency, and loads the fixtures that
// each release has recorded. Production code does not import it.
//
// The reason of every skip has one of two forms, by which command skips groups them: "needs X", where X is what would enable
// the test, or "not with -short: WHY".
package testenv

import (
	"os/exec"
	"testing"
)

// Binary returns the path of the named program, or else of the first alternative that is installed. It skips the test if there is none.
func Binary(t testing.TB, name string, alternatives ...string) string {
	t.Helper()
	for _, candidate := range append([]string{name}, alternatives...) {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	t.Skip("needs " + name)
	return ""
}

// Slow skips the test under -short, which `make test` passes. why says what takes the time.
func Slow(t testing.TB, why string) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: " + why)
	}
}
