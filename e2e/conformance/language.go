//go:build unix

package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// Language describes how to build and run the driver of one client library.
type Language struct {
	Name string
	// tool is a required binary. The language is skipped if it is not installed.
	tool string
	// build and run are shell commands. They run in the build directory, with the checkout in $root.
	build, run string

	once sync.Once
	dir  string
	err  error
}

// Languages lists the clients under test.
var Languages = []*Language{
	{
		Name: "go", tool: "go",
		build: `go build -C "$root" -ldflags=-s -o "$PWD/driver" ./e2e/conformance/godriver`,
		run:   `./driver`,
	},
	{
		Name: "python", tool: "python3",
		build: `cp -R "$root"/client/python/{lockstep,tests/driver.py} .
			"${LOCKSTEP_E2E_PYTHON:-python3}" -m compileall -q lockstep`,
		run: `"${LOCKSTEP_E2E_PYTHON:-python3}" driver.py`,
	},
	{
		Name: "typescript", tool: "npm",
		build: `test -d "$root"/client/typescript/node_modules || make -C "$root" client/typescript/node_modules/.package-lock.json
			cp -R "$root"/client/typescript/{src,*.json,build.mjs,test/driver.ts} .
			ln -s "$root"/client/typescript/node_modules .
			node build.mjs
			node_modules/.bin/esbuild driver.ts --outfile=driver.mjs`,
		run: `"${LOCKSTEP_E2E_NODE:-node}" --expose-gc driver.mjs`,
	},
}

// buildDir builds the driver on first use, and returns its directory.
func (l *Language) buildDir(t *testing.T) string {
	t.Helper()
	testenv.FindBinaryOrSkip(t, l.tool)
	l.once.Do(func() { l.dir, l.err = runBuild(l.build) })
	require.NoError(t, l.err, "building the %s driver", l.Name)
	return l.dir
}

func runBuild(script string) (dir string, err error) {
	dir, err = os.MkdirTemp("", "lockstep-driver-*")
	if err != nil {
		return "", err
	}
	output, err := exec.Command("bash", "-euc", `root=$(dirname "$(go env GOMOD)"); cd "$0"; `+script, dir).CombinedOutput()
	if err != nil {
		return dir, fmt.Errorf("%w: %s", err, output)
	}
	return dir, nil
}

// RemoveDrivers removes the build directories. Call it after all tests.
func RemoveDrivers() {
	for _, l := range Languages {
		_ = os.RemoveAll(l.dir) // a leftover directory does no harm
	}
}
