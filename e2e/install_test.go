//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// TestInstallGuide runs the code blocks of docs/clients/install.md against a bare clone of the
// repository. It therefore installs the last commit, without any uncommitted changes.
func TestInstallGuide(t *testing.T) {
	testenv.SkipIfShort(t, "builds and installs every client")
	if os.Getenv("LOCKSTEP_E2E_INSTALL") == "" {
		t.Skip("`make install-check` installs uv and pnpm, and runs this")
	}
	for _, tool := range []string{"git", "make", "go", "python3", "uv", "node", "npm", "pnpm", "java", "mvn"} {
		_, err := exec.LookPath(tool)
		require.NoError(t, err)
	}
	gitHost := newGitHost(t)
	cluster := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for _, tc := range []struct {
		name string
		test func(*testing.T, *installSandbox)
	}{
		{"binaries", testInstallBinaries},
		{"go-git", testInstallGoFromGit},
		{"go-checkout", testInstallGoFromCheckout},
		{"go-archive", testInstallGoFromArchive},
		{"pip-git", testInstallPipFromGit},
		{"pip-wheel", testInstallPipFromWheel},
		{"uv-git", testInstallUVFromGit},
		{"uv-wheel", testInstallUVFromWheel},
		{"npm-git", testInstallNPMFromGit},
		{"npm-tarball", testInstallNPMFromTarball},
		{"pnpm-git", testInstallPNPMFromGit},
		{"maven-git", testInstallMavenFromGit},
		{"maven-deploy", testInstallMavenFromRepository},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			tc.test(t, newInstallSandbox(t, gitHost, cluster))
		})
	}
}

func testInstallBinaries(t *testing.T, s *installSandbox) {
	s.cloneSource(t)
	s.runGuideScript(t, "## Server and CLI")
	s.removeSource(t)
	s.run(t, `for binary in lockstepd lockstep-sim; do "$GOBIN/$binary" --help; done`)
	require.Regexp(t, `token [1-9]`, s.run(t, `"$GOBIN"/lockstep lock /installed -- sh -c 'echo "token $LOCKSTEP_TOKEN"'`))
}

func testInstallGoFromGit(t *testing.T, s *installSandbox) {
	// Keep the test's module out of the user's cache, which still serves the dependencies as a proxy.
	goEnv := func(name string) string { return strings.TrimSpace(s.run(t, "go env "+name)) }
	s.env = append(s.env,
		"GOPROXY=file://"+goEnv("GOMODCACHE")+"/cache/download,"+goEnv("GOPROXY"),
		"GOMODCACHE="+filepath.Join(s.dir, "modules"),
		"GOFLAGS="+goEnv("GOFLAGS")+" -modcacherw")
	installAndCheckGoClient(t, s, "### Go from git")
}

func testInstallGoFromCheckout(t *testing.T, s *installSandbox) {
	s.cloneSource(t)
	installAndCheckGoClient(t, s, "### Go from a local copy")
}

// `make dist` also creates its source archive with git archive, but takes far longer.
func testInstallGoFromArchive(t *testing.T, s *installSandbox) {
	s.run(t, fmt.Sprintf("git -C %q archive --prefix=lockstep/ main | tar -x -C ..", s.gitHost.repository))
	installAndCheckGoClient(t, s, "### Go from a local copy")
}

func installAndCheckGoClient(t *testing.T, s *installSandbox, heading string) {
	t.Helper()
	s.writePrograms(t, goInstallPrograms)
	s.run(t, "go mod init example.com/app")
	s.runGuideScript(t, heading)
	s.checkPrograms(t, goInstallPrograms, "go run -trimpath") // -trimpath lets runs share the build cache
}

func testInstallPipFromGit(t *testing.T, s *installSandbox) {
	s.activateVenv(t)
	s.runGuideScript(t, "### pip from git")
	s.checkPrograms(t, pythonInstallPrograms, "python")
}

func testInstallPipFromWheel(t *testing.T, s *installSandbox) {
	s.activateVenv(t)
	s.cloneSource(t)
	s.runGuideScript(t, "### Python from a wheel")
	s.removeSource(t)
	s.checkPrograms(t, pythonInstallPrograms, "python")
}

func testInstallUVFromGit(t *testing.T, s *installSandbox) {
	s.run(t, "uv init --bare --python python3")
	s.runGuideScript(t, "### uv from git")
	s.checkPrograms(t, pythonInstallPrograms, "uv run")
}

func testInstallUVFromWheel(t *testing.T, s *installSandbox) {
	s.run(t, "uv init --bare --python python3")
	s.cloneSource(t)
	s.run(t, strings.Replace(s.guideBlock(t, "### Python from a wheel", "sh"), "pip install", "uv add", 1))
	s.checkPrograms(t, pythonInstallPrograms, "uv run")
}

func testInstallNPMFromGit(t *testing.T, s *installSandbox) {
	installAndCheckNPMPackage(t, s, "### npm from git")
}

func testInstallNPMFromTarball(t *testing.T, s *installSandbox) {
	installAndCheckNPMPackage(t, s, "### TypeScript from a tarball")
}

func installAndCheckNPMPackage(t *testing.T, s *installSandbox, heading string) {
	t.Helper()
	s.writeFile(t, "package.json", "{}")
	s.cloneSource(t)
	s.runGuideScript(t, heading)
	s.removeSource(t)
	s.run(t, "npm ci")
	s.checkPrograms(t, typeScriptInstallPrograms, "node")
}

func testInstallPNPMFromGit(t *testing.T, s *installSandbox) {
	for _, name := range []string{"XDG_CACHE_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "PNPM_HOME"} {
		s.env = append(s.env, name+"="+filepath.Join(s.dir, name))
	}
	s.writeFile(t, "package.json", "{}")
	s.runGuideScript(t, "### pnpm from git")
	s.checkPrograms(t, typeScriptInstallPrograms, "node")
}

func testInstallMavenFromGit(t *testing.T, s *installSandbox) {
	s.useEmptyMavenRepository(t)
	s.cloneSource(t)
	s.runGuideScript(t, "### Maven from git")
	s.removeSource(t)
	checkMavenApplication(t, s, "" /* repositories */)
}

func testInstallMavenFromRepository(t *testing.T, s *installSandbox) {
	const heading = "### Java from your Maven repository"
	s.guide = strings.ReplaceAll(s.guide, "https://maven.example.com/releases", "file://"+filepath.Join(s.dir, "releases"))
	s.useEmptyMavenRepository(t)
	s.cloneSource(t)
	s.runGuideScript(t, heading)
	s.removeSource(t)
	s.useEmptyMavenRepository(t) // deploy also installs the jar locally
	checkMavenApplication(t, s, s.guideBlock(t, heading, "xml"))
}

func checkMavenApplication(t *testing.T, s *installSandbox, repositories string) {
	t.Helper()
	s.writeFile(t, "pom.xml", `<project>
		<modelVersion>4.0.0</modelVersion>
		<groupId>example</groupId><artifactId>app</artifactId><version>1</version>
		<dependencies>`+s.guideBlock(t, "## Java", "xml")+`</dependencies>`+repositories+`</project>`)
	s.run(t, "mvn org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath -Dmdep.outputFile=classpath")
	s.checkPrograms(t, javaInstallPrograms, `java `+quickJITFlag+` -cp "$(cat classpath)"`)
}
