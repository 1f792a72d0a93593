package repotest

import "testing"

// chdirToRoot runs a test in the root of the repository. TestMain must not do that: the cache of go test would miss the
// change of directory, and keep a passed result after the files have changed.
func chdirToRoot(t *testing.T) {
	t.Helper()
	t.Chdir("../..")
}
