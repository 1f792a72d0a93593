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
	// requiredBinary is a required binary. The language is skipped if it is not installed.
	requiredBinary string
	// buildCommand and runCommand are shell commands. They run in the build directory, with the checkout in $root.
	buildCommand, runCommand string

	buildOnce sync.Once
	buildDir  string
	buildErr  error
}

// Languages lists the clients under test.
var Languages = []*Language{
	{
		Name: "go", requiredBinary: "go",
		buildCommand: `go build -C "$root" -ldflags=-s -o "$PWD/driver" ./e2e/conformance/godriver`,
		runCommand:   `./driver`,
	},
	{
		Name: "python", requiredBinary: "python3",
		buildCommand: `cp -R "$root"/client/python/{lockstep,tests/driver.py} .
			"${LOCKSTEP_E2E_PYTHON:-python3}" -m compileall -q lockstep`,
		runCommand: `"${LOCKSTEP_E2E_PYTHON:-python3}" driver.py`,
	},
	{
		Name: "typescript", requiredBinary: "npm",
		buildCommand: `test -d "$root"/client/typescript/node_modules || make -C "$root" client/typescript/node_modules/.package-lock.json
			cp -R "$root"/client/typescript/{src,*.json,build.mjs,test/driver.ts} .
			ln -s "$root"/client/typescript/node_modules .
			node build.mjs
			node_modules/.bin/esbuild driver.ts --outfile=driver.mjs`,
		runCommand: `"${LOCKSTEP_E2E_NODE:-node}" --expose-gc driver.mjs`,
	},
}

func (l *Language) buildDriver(t *testing.T) string {
	t.Helper()
	testenv.FindBinaryOrSkip(t, l.requiredBinary)
	l.buildOnce.Do(func() { l.buildDir, l.buildErr = runBuildScript(l.buildCommand) })
	require.NoError(t, l.buildErr, "building the %s driver", l.Name)
	return l.buildDir
}

func runBuildScript(script string) (dir string, err error) {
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
		_ = os.RemoveAll(l.buildDir) // a leftover directory does no harm
	}
}
