package e2e

import (
	"debug/buildinfo"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// TestReleaseArtifacts installs the `make dist` artifacts as described in the README and docs/deploy/linux.md.
// Comments reference packaging bugs in other projects that the checks guard against.
func TestReleaseArtifacts(t *testing.T) {
	dist := os.Getenv("LOCKSTEP_E2E_DIST")
	if dist == "" {
		t.Skip("`make dist-check` builds the release and runs this")
	}
	for name, test := range map[string]func(t *testing.T, dir string){
		"files": checkReleasedFiles, "README": runReadmeExamples, "services": installReleasedServices,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.CopyFS(dir, os.DirFS(dist)))
			test(t, dir)
		})
	}
}

func withLocalArch(page string) string {
	return strings.ReplaceAll(page, "_amd64", "_"+runtime.GOARCH)
}

func checkReleasedFiles(t *testing.T, dir string) {
	sh := func(script string) string { return mustRunIn(t, dir, "bash", "-eo", "pipefail", "-c", script) }
	page := withLocalArch(readOperatorDocs(t))
	for _, name := range regexp.MustCompile("`(lockstep[_-]\\S+\\.(?:gz|tgz|deb|whl))`").FindAllStringSubmatch(page, -1) {
		assert.FileExists(t, filepath.Join(dir, name[1]))
	}
	checked := sh(codeBlockAfterHeading(t, page, "## Build the release files", "sh"))
	for name := range strings.FieldsSeq(sh("ls lockstep*")) {
		assert.Contains(t, checked, name+": OK") // etcd-io/etcd#19270
	}
	assert.NotContains(t, sh("tar -xzOf lockstep-client-*.tgz package/package.json"), `"scripts"`)

	for archive := range strings.FieldsSeq(sh("ls lockstep_*64.tar.gz")) {
		for entry := range strings.Lines(sh("tar -xzf " + archive + "; tar --numeric-owner -tvzf " + archive)) {
			assert.Regexp(t, `^(-rw-r--r--|-rwxr-xr-x) 0/0 `, entry) // etcd-io/etcd#9701, #17278
		}
		name := strings.TrimSuffix(archive, ".tar.gz")
		sh("grep --quiet github.com/hashicorp/raft@ " + name + "/THIRD_PARTY_LICENSES.txt")
		parts := strings.Split(name, "_")
		version, system, processor := parts[1], parts[2], parts[3]
		for _, program := range []string{"lockstep", "lockstepd"} {
			file := filepath.Join(dir, name, program)
			info, err := buildinfo.ReadFile(file)
			require.NoError(t, err)
			assert.Contains(t, info.String(), "GOOS="+system)
			assert.Contains(t, info.String(), "GOARCH="+processor)
			if system != "linux" {
				continue
			}
			sh("dpkg-deb --fsys-tarfile *_" + processor + ".deb | tar -xO ./usr/bin/" + program + " | cmp - " + file)
			if processor == runtime.GOARCH { // without a C library: hashicorp/consul#65
				assert.Contains(t, sh("chroot "+name+" /"+program+" version"), program+" "+version+" ")
			}
		}
	}
}

// runReadmeExamples runs the first example for each language with the released binaries and client packages.
func runReadmeExamples(t *testing.T, dir string) {
	bin := t.TempDir()
	install := codeBlockAfterHeading(t, withLocalArch(readOperatorDocs(t)), "## 1. Install the tools", "sh")
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	goProgram, err := os.ReadFile("../docs/examples/firstlock/main.go")
	require.NoError(t, err)
	for file, code := range map[string]string{
		"first.py":  docCodeBlockAfter(t, "../README.md", "```python"),
		"first.mjs": docCodeBlockAfter(t, "../client/typescript/README.md", "```ts"),
		"first.go":  string(goProgram),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(code), 0o600))
	}
	mustRunIn(t, dir, "sh", "-ec", strings.NewReplacer("sudo ", "", "/usr/local/bin", bin).Replace(install))
	dev := harness.StartProcess(t, harness.Command{Path: filepath.Join(bin, "lockstepd"), Args: []string{"dev"}, Dir: dir})
	harness.Eventually(t, "health", func() bool { return containsAll(dev.Output(), "The cluster is healthy") })
	for _, commands := range []string{
		`lockstep lock /orders/42 -- sh -c 'echo "holding with token $LOCKSTEP_TOKEN"'`,
		"python3 -m venv venv; venv/bin/pip install ./lockstep_client-*.whl; venv/bin/python first.py",
		"npm install --prefix . ./lockstep-client-*.tgz; node first.mjs",
		"tar -xzf lockstep_*_source.tar.gz; go mod init first; " +
			"go mod edit -require lockstep@v0.3.0 -replace lockstep=$(echo ./lockstep_*_source); go mod tidy; go run first.go",
	} {
		assert.Regexp(t, `with token \d+`, mustRunIn(t, dir, "sh", "-ec", commands))
	}
}

// installReleasedServices runs a single-node cluster under systemd, first from the package and then,
// after purging it, from the archive.
func installReleasedServices(t *testing.T, dir string) {
	page := withLocalArch(readOperatorDocs(t))
	m := startSystemdMachine(t, dir)
	install := func(heading, printConfig string) {
		m.mustRunScript(t, printConfig+" | sed '/^  n[23]:/d' > n1/node.yaml")
		out := m.mustRunScript(t, codeBlockAfterHeading(t, page, heading, "sh"))
		assert.Contains(t, out, "The configuration is valid for the user lockstep.")
		m.mustRunScript(t, "lockstep init --config operator/client.yaml --endpoints 10.0.0.1:7411")
	}
	pid := func() string {
		return strings.TrimSpace(m.mustRunScript(t, "systemctl show --value --property MainPID lockstepd"))
	}
	const (
		deb   = " lockstep_*_" + runtime.GOARCH + ".deb"
		ready = "export LOCKSTEP_CONFIG=$PWD/operator/client.yaml LOCKSTEP_ENDPOINTS=10.0.0.1:7411; lockstep status --wait 1m; "
	)
	m.mustRunScript(t, "dpkg-deb --extract"+deb+" /tmp/admin; PATH=$PATH:/tmp/admin/usr/bin\n"+
		codeBlockAfterHeading(t, page, "## 2. Create the certificates", "sh"))
	// Give the node a dedicated data disk.
	m.mustRunScript(t, "mkdir -p /var/lib/lockstep /srv/disk/lost+found; mount --bind /srv/disk /var/lib/lockstep")
	install("### Debian and Ubuntu", "cat "+exampleConfigPath)
	m.mustRunScript(t, ready+"lockstep set /config precious; systemctl is-enabled lockstepd")

	before := pid()
	m.mustRunScript(t, "dpkg --install"+deb)
	assert.NotContains(t, []string{before, "0"}, pid(), "an upgrade restarts the node") // hashicorp/consul#8644
	m.mustRunScript(t, "systemctl stop lockstepd; dpkg --install"+deb)
	assert.Equal(t, "0", pid(), "an upgrade leaves a stopped node alone") // hashicorp/consul#12147
	m.mustRunScript(t, "systemctl start lockstepd; dpkg --remove lockstep")
	assert.Equal(t, "0", pid(), "a removal stops the node")
	assert.Contains(t, m.mustRunScript(t, "dpkg --install"+deb+"; systemctl start lockstepd; "+ready+"lockstep get /config"), "precious")
	m.mustRunScript(t, "dpkg --purge lockstep; test ! -e /var/lib/lockstep/log; test -e /etc/lockstep/node-key.pem")

	m.mustRunScript(t, "umount /var/lib/lockstep; rm -r /etc/lockstep /var/lib/lockstep; userdel lockstep")
	install("### Other distributions", withLocalArch("tar -xzOf lockstep_*_linux_amd64.tar.gz --wildcards '*_amd64/node.yaml'"))
	m.mustRunScript(t, ready+"lockstep set /config precious")
	m.mustRunScript(t, "dpkg --install"+deb+"; dpkg --purge lockstep; systemctl start lockstepd")
	assert.Contains(t, m.mustRunScript(t, ready+"lockstep get /config"), "precious", "a purge keeps the data of the archive's service")
}
