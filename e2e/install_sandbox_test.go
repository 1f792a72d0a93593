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
)

// localGitHost stands in for the git host in docs/clients/install.md.
type localGitHost struct {
	repository string // a bare clone, with the current commit on main
	configFile string // a git configuration that maps the documented URL to the clone
}

func newGitHost(t *testing.T) localGitHost {
	t.Helper()
	dir := t.TempDir()
	host := localGitHost{repository: filepath.Join(dir, "lockstep.git"), configFile: filepath.Join(dir, "config")}
	mustRunIn(t, "..", "git", "clone", "--quiet", "--bare", ".", host.repository)
	mustRunIn(t, host.repository, "git", "update-ref", "refs/heads/main", "HEAD")
	// Only the file protocol is allowed, so git rejects any URL that this does not map.
	config := fmt.Sprintf(`[url "file://%s/"]
	insteadOf = https://git.example.com/acme/
[protocol]
	allow = never
[protocol "file"]
	allow = always
`, dir)
	require.NoError(t, os.WriteFile(host.configFile, []byte(config), 0o600))
	return host
}

// installPrograms locates a language's two programs: the first example of its guide, which acquires
// a lock, and the example of the installation guide that prints the fencing SQL.
type installPrograms struct {
	blockLanguage, fileExtension, lockPage, sqlHeading string
}

var (
	goInstallPrograms         = installPrograms{"go", ".go", "../docs/clients/go.md", "### Fencing SQL in Go"}
	javaInstallPrograms       = installPrograms{"java", ".java", javaGuidePath, "### Fencing SQL in Java"}
	pythonInstallPrograms     = installPrograms{"python", ".py", "../client/python/README.md", "### Fencing SQL in Python"}
	typeScriptInstallPrograms = installPrograms{"ts", ".mts", "../client/typescript/README.md", "### Fencing SQL in TypeScript"}
)

// installSandbox is an empty application directory, with an environment that keeps everything that
// the guide installs in temporary directories.
type installSandbox struct {
	dir     string // contains the application in app, and any checkout in lockstep
	guide   string
	gitHost localGitHost
	env     []string
}

func newInstallSandbox(t *testing.T, gitHost localGitHost, cluster *harness.Cluster) *installSandbox {
	t.Helper()
	guide, err := os.ReadFile("../docs/clients/install.md")
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "app"), 0o700))
	return &installSandbox{dir: dir, guide: string(guide), gitHost: gitHost, env: []string{
		"LOCKSTEP_DATA=" + cluster.DataDir,
		"GIT_CONFIG_GLOBAL=" + gitHost.configFile,
		"MAKEFLAGS=", // otherwise the variables of the outer make would reach the guide's commands
		"GOBIN=" + filepath.Join(dir, "bin"), "GOWORK=off",
		"PYTHONPATH=", "PIP_CACHE_DIR=" + filepath.Join(dir, "pip"),
		"UV_CACHE_DIR=" + filepath.Join(dir, "uv"), "UV_PYTHON_DOWNLOADS=never",
		"NODE_PATH=", "npm_config_prefer_offline=true", "npm_config_audit=false", "npm_config_fund=false",
	}}
}

// run runs a script in the application's directory, and returns its standard output.
func (s *installSandbox) run(t *testing.T, script string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Stderr = filepath.Join(s.dir, "app"), &stderr
	cmd.Env = append(cmd.Environ(), s.env...)
	stdout, err := cmd.Output()
	require.NoError(t, err, "%s\n%s%s", script, stdout, &stderr)
	return string(stdout)
}

func (s *installSandbox) writeFile(t *testing.T, name, text string) {
	t.Helper()
	file := filepath.Join(s.dir, "app", name)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
}

func (s *installSandbox) guideBlock(t *testing.T, heading, language string) string {
	t.Helper()
	return codeBlockAfterHeading(t, "\n"+s.guide, heading, language)
}

func (s *installSandbox) runGuideScript(t *testing.T, heading string) {
	t.Helper()
	s.run(t, s.guideBlock(t, heading, "sh"))
}

func (s *installSandbox) cloneSource(t *testing.T) {
	t.Helper()
	s.runGuideScript(t, "# Install the clients")
}

// removeSource deletes the checkout, which exposes an installation that only links to it.
func (s *installSandbox) removeSource(t *testing.T) {
	t.Helper()
	require.NoError(t, os.RemoveAll(filepath.Join(s.dir, "lockstep")))
}

func (s *installSandbox) activateVenv(t *testing.T) {
	t.Helper()
	venv := filepath.Join(s.dir, "venv")
	mustRunIn(t, s.dir, "python3", "-m", "venv", venv)
	s.env = append(s.env, "VIRTUAL_ENV="+venv, "PATH="+filepath.Join(venv, "bin")+":"+os.Getenv("PATH"))
}

// useEmptyMavenRepository switches to a new local repository. To save downloads, Maven can still read
// the user's repository, except for any Lockstep client in it.
func (s *installSandbox) useEmptyMavenRepository(t *testing.T) {
	t.Helper()
	home, err := os.UserHomeDir()
	require.NoError(t, err)
	groups, err := filepath.Glob(filepath.Join(home, ".m2/repository/*"))
	require.NoError(t, err)
	tail := t.TempDir()
	for _, group := range groups {
		if name := filepath.Base(group); name != "lockstep" {
			require.NoError(t, os.Symlink(group, filepath.Join(tail, name)))
		}
	}
	s.env = append(s.env,
		fmt.Sprintf("MAVEN_ARGS=%s -B -Dmaven.repo.local=%s -Dmaven.repo.local.tail=%s", os.Getenv("MAVEN_ARGS"), t.TempDir(), tail),
		"MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" "+quickJITFlag)
}

// writePrograms gives each program its own directory, as Go requires.
func (s *installSandbox) writePrograms(t *testing.T, p installPrograms) {
	t.Helper()
	lockPage, err := os.ReadFile(p.lockPage)
	require.NoError(t, err)
	s.writeFile(t, "acquire/main"+p.fileExtension, codeBlockAfterHeading(t, string(lockPage), "## Acquire a lock", p.blockLanguage))
	printSQL := s.guideBlock(t, p.sqlHeading, p.blockLanguage)
	s.writeFile(t, "postgresql/main"+p.fileExtension, printSQL)
	toMySQL := strings.NewReplacer("postgresql", "mysql", "PostgreSQL", "MySQL", "POSTGRESQL", "MYSQL")
	s.writeFile(t, "mysql/main"+p.fileExtension, toMySQL.Replace(printSQL))
}

// checkPrograms checks that the installed client acquires a lock and has the committed fencing SQL.
func (s *installSandbox) checkPrograms(t *testing.T, p installPrograms, runCommand string) {
	t.Helper()
	s.writePrograms(t, p)
	require.Regexp(t, `with token [1-9]`, s.run(t, runCommand+" acquire/main"+p.fileExtension+" 2>&1"))
	for _, database := range []string{"postgresql", "mysql"} {
		source := mustRunIn(t, s.gitHost.repository, "git", "show", "main:client/fence/"+database+".sql")
		require.Equal(t, source, s.run(t, runCommand+" "+database+"/main"+p.fileExtension), database)
	}
}
