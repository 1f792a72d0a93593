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
	// The language is skipped unless all requiredBinaries are installed.
	requiredBinaries []string
	// startsSlowly is set if a new driver needs seconds of CPU time for its first request.
	startsSlowly bool
	// buildCommand and runCommand are shell commands. They run in the build directory, with the checkout in $root.
	buildCommand, runCommand string

	buildOnce sync.Once
	buildDir  string
	buildErr  error
}

// Languages lists the clients under test.
var Languages = []*Language{
	{
		Name: "go", requiredBinaries: []string{"go"},
		buildCommand: `go build -C "$root" -ldflags=-s -o "$PWD/driver" ./e2e/conformance/godriver`,
		runCommand:   `./driver`,
	},
	{
		Name: "python", requiredBinaries: []string{"python3"},
		buildCommand: `cp -R "$root"/client/python/{lockstep,tests/driver.py} .
			"${LOCKSTEP_E2E_PYTHON:-python3}" -m compileall -q lockstep`,
		runCommand: `"${LOCKSTEP_E2E_PYTHON:-python3}" driver.py`,
	},
	{
		Name: "typescript", requiredBinaries: []string{"npm"},
		buildCommand: `test -d "$root"/client/typescript/node_modules || make -C "$root" client/typescript/node_modules/.package-lock.json
			cp -R "$root"/client/typescript/{src,*.json,build.mjs,test/driver.ts} .
			ln -s "$root"/client/typescript/node_modules .
			node build.mjs
			node_modules/.bin/esbuild driver.ts --outfile=driver.mjs`,
		runCommand: `"${LOCKSTEP_E2E_NODE:-node}" --expose-gc driver.mjs`,
	},
	Java,
}

// Java is the Java client.
var Java = &Language{
	Name: "java", requiredBinaries: []string{"javac", "mvn"}, startsSlowly: true,
	// javac compiles only the classes that the driver uses, which leaves out the adapters and their frameworks.
	// OpenTelemetry is optional, so the driver runs without it.
	buildCommand: `cp "$root"/client/java/pom.xml .
		MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" mvn --batch-mode --quiet dependency:copy-dependencies \
			-DoutputDirectory=lib -DincludeArtifactIds=gson,Java-WebSocket,snakeyaml,slf4j-api,slf4j-simple,opentelemetry-api,opentelemetry-context
		javac -XDstringConcat=inline -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -encoding UTF-8 -d classes -classpath 'lib/*' \
			-sourcepath "$root"/client/java/src/main/java "$root"/client/java/src/test/java/lockstep/client/ConformanceDriver.java
		rm lib/opentelemetry-*`,
	runCommand: `env LC_ALL=C.UTF-8 java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xshare:auto -Xss512k \
		-classpath 'classes:lib/*' lockstep.client.ConformanceDriver`,
}

// hasBareGrants reports whether the client can tell a grant from `acquire` from one that a block is using.
// Java cannot, so closing its client releases neither.
func (l *Language) hasBareGrants() bool { return l != Java }

func (l *Language) buildDriver(t testing.TB) string {
	t.Helper()
	for _, binary := range l.requiredBinaries {
		testenv.FindBinaryOrSkip(t, binary)
	}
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
