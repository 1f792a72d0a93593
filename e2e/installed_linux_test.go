package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// bootSystemdScript starts systemd as PID 1 in an isolated environment, with a private writable view of the
// host's files and the IP addresses used in the docs.
const bootSystemdScript = `set -e
mount --make-rprivate /
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" overlay "$1/root"
cd "$1/root"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
for dir in dev run tmp var/tmp; do mount -t tmpfs tmpfs $dir; done
chmod 1777 tmp var/tmp
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mkdir dev/shm dev/pts run/lock root/lab
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount --bind "$2" root/lab
rm -rf usr/sbin/policy-rc.d etc/apt/apt.conf.d/*packagekit* etc/systemd/system/* ` +
	`etc/fstab etc/lockstep var/lib/lockstep etc/dpkg/dpkg.cfg.d/*
ln -s /dev/null etc/systemd/system/systemd-journald-audit.socket
ip link set lo up
for i in 1 2 3; do ip address add 10.0.0.$i/32 dev lo; done
mkdir run/host
pivot_root . run/host
umount -l run/host
echo booting
exec env -i container=lockstep PATH=/usr/sbin:/usr/bin:/sbin:/bin \
  setpriv --bounding-set=-sys_module,-sys_time,-sys_boot,-syslog /lib/systemd/systemd --unit=basic.target --show-status=no
`

// exampleConfigPath is the Debian package's sample configuration, once the package has been
// extracted to /tmp/admin.
const exampleConfigPath = "/tmp/admin/usr/share/doc/lockstep/examples/node.yaml"

// systemdMachine is an isolated environment running systemd.
type systemdMachine struct{ nsenterArgs []string }

// startSystemdMachine boots a machine with dir mounted at /root/lab.
func startSystemdMachine(t *testing.T, dir string) systemdMachine {
	t.Helper()
	unshare, err := exec.LookPath("unshare")
	require.NoError(t, err)
	init := harness.StartProcess(t, harness.Command{Path: unshare, Args: []string{
		"--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork",
		"--kill-child", "bash", "-c", bootSystemdScript, "boot", t.TempDir(), dir,
	}})
	if !init.WaitExactLine(t, "booting") {
		t.Skip("this system does not permit a systemd in a namespace: " + init.Output())
	}
	first, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(init.Pid()), "task", strconv.Itoa(init.Pid()), "children"))
	require.NoError(t, err)
	m := systemdMachine{[]string{"--target", strings.TrimSpace(string(first)), "--all", "--root"}}
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		switch output, err := m.runScript("systemctl is-active basic.target"); {
		case err == nil:
			return m
		case init.Exited() || time.Now().After(end):
			t.Skip("systemd does not start in a namespace of this system: " + output + init.Output())
		}
	}
}

func (m systemdMachine) runScript(script string) (output string, err error) {
	command := exec.Command("nsenter", append(m.nsenterArgs, "bash", "-e", "-o", "pipefail", "-c", "cd /root/lab\n"+script)...)
	command.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	out, err := command.CombinedOutput()
	return string(out), err
}

func (m systemdMachine) mustRunScript(t *testing.T, script string) string {
	t.Helper()
	out, err := m.runScript(script)
	if err != nil {
		logs, _ := m.runScript("journalctl --no-pager --lines 15; systemctl status lockstepd")
		require.NoError(t, err, "%s\n%s\n%s", script, out, logs)
	}
	return out
}

// codeBlockAfterHeading returns the first code block in the given language after a heading.
func codeBlockAfterHeading(t *testing.T, page, heading, language string) string {
	t.Helper()
	_, rest, found := strings.Cut(page, "\n"+heading+"\n")
	require.True(t, found, heading)
	_, rest, found = strings.Cut(rest, "\n```"+language+"\n")
	require.True(t, found, heading)
	code, _, found := strings.Cut(rest, "\n```\n")
	require.True(t, found, heading)
	return code
}

// readOperatorDocs returns the pages about installing and running a cluster, as one string.
func readOperatorDocs(t *testing.T) string {
	t.Helper()
	var pages strings.Builder
	for _, name := range []string{"deploy/linux.md", "deploy/client-setup.md", "operate/backup-and-restore.md", "operate/monitoring.md"} {
		page, err := os.ReadFile("../docs/" + name)
		require.NoError(t, err)
		pages.Write(page)
	}
	return pages.String()
}

// saveInstallDocExamples writes the examples from docs/deploy/linux.md to files in dir, for use by test scripts.
func saveInstallDocExamples(t *testing.T, dir string) {
	t.Helper()
	page := readOperatorDocs(t)
	for file, code := range map[string]string{
		"install-1.sh":   codeBlockAfterHeading(t, page, "## 2. Create the certificates", "sh"),
		"install-1.yaml": codeBlockAfterHeading(t, page, "## 3. Configure the nodes", "yaml"),
		"install-2.sh":   codeBlockAfterHeading(t, page, "## 5. Create the cluster", "sh"),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(code+"\n"), 0o600))
	}
}

// The docs must contain every step that TestPackageRunsAsDocumented uses.
func TestPackageStepsAreDocumented(t *testing.T) {
	page := readOperatorDocs(t)
	for _, heading := range []string{
		"## 2. Create the certificates", "### Debian and Ubuntu", "## Schedule backups", "## Expose the metrics",
		"## Set up a client machine", "## Allow non-root users", "## Set up Prometheus and Grafana", "### Other distributions",
	} {
		assert.Contains(t, codeBlockAfterHeading(t, page, heading, "sh"), "lockstep", heading)
	}
}

// Install the Debian package under systemd and run the documented commands.
func TestPackageRunsAsDocumented(t *testing.T) {
	built := os.Getenv("LOCKSTEP_E2E_DEB")
	if built == "" {
		t.Skip("`make package` builds the package and runs this")
	}
	require.Zero(t, os.Getuid(), "only root can start systemd in a namespace")
	page := readOperatorDocs(t)

	lab := t.TempDir()
	documented := regexp.MustCompile(`lockstep_\S+\.deb`).FindString(page) // this build's version or architecture may differ
	require.NoError(t, os.Link(built, filepath.Join(lab, documented)))
	m := startSystemdMachine(t, lab)
	m.mustRunScript(t, "dpkg-deb --extract lockstep_*.deb /tmp/admin") // acts as the CA host
	certificates := codeBlockAfterHeading(t, page, "## 2. Create the certificates", "sh")
	m.mustRunScript(t, "PATH=$PATH:/tmp/admin/usr/bin\n"+certificates)

	// Other nodes use the same port here, at other addresses.
	m.mustRunScript(t, "sed 's/^listen: 0.0.0.0/listen: 10.0.0.1/' "+exampleConfigPath+" > n1/node.yaml")
	installed := m.mustRunScript(t, codeBlockAfterHeading(t, page, "### Debian and Ubuntu", "sh"))
	assert.Contains(t, installed, "The configuration is valid for the user lockstep.")
	assert.Contains(t, installed, "Running, but cannot serve clients: ")
	for _, other := range []string{"2", "3"} {
		m.mustRunScript(t, `sed "s/^node: n1/node: n`+other+`/; s/^listen: .*/listen: 10.0.0.`+other+`:7411/; `+
			`s/^advertise: .*/advertise: 10.0.0.`+other+`:7411/; s/^data: .*/data: data/" `+
			`/etc/lockstep/node.yaml > n`+other+`/node.yaml; `+
			`systemd-run --quiet lockstepd serve --config $PWD/n`+other+`/node.yaml --admin-listen ''`)
	}
	m.mustRunScript(t, "cp /etc/lockstep/node.yaml plain.yaml")
	client := "export LOCKSTEP_CONFIG=$PWD/operator/client.yaml; "
	m.mustRunScript(t, codeBlockAfterHeading(t, page, "## 5. Create the cluster", "sh"))

	t.Run("backups, token and audit directory", func(t *testing.T) {
		m.mustRunScript(t, codeBlockAfterHeading(t, page, "## Schedule backups", "sh"))
		m.mustRunScript(t, codeBlockAfterHeading(t, page, "## Expose the metrics", "sh"))
		m.mustRunScript(t, "install -d -o lockstep -m 700 /srv/audit")
		options := codeBlockAfterHeading(t, page, "## Schedule backups", "yaml") +
			"\n" + codeBlockAfterHeading(t, page, "## Expose the metrics", "yaml") + "\naudit: {directory: /srv/audit}\n"
		options = strings.Replace(options, "every: 6h", "every: 1s", 1)
		require.NoError(t, os.WriteFile(filepath.Join(lab, "options"), []byte(options), 0o600))
		m.mustRunScript(t,
			"cat options >> /etc/lockstep/node.yaml; lockstepd serve --config /etc/lockstep/node.yaml --check; systemctl restart lockstepd")
		m.mustRunScript(t, client+"lockstep status --wait 1m; lockstep lock /a -- true")
		harness.Eventually(t, "a backup, and a record of the lock", func() bool {
			_, err := m.runScript("ls /var/backups/lockstep/*.backup; grep granted /srv/audit/audit.log")
			return err == nil
		})
		metrics := m.mustRunScript(t, "curl --silent --show-error --fail --cacert /etc/lockstep/ca.pem --connect-to ::127.0.0.1:7421 "+
			"--header \"Authorization: Bearer $(cat /etc/lockstep/admin-token)\" https://node.lockstep.internal/metrics")
		assert.Contains(t, metrics, "\nlockstep_ready 1\n")
	})

	t.Run("Prometheus", func(t *testing.T) {
		// There is no network access, so stub out the Prometheus package and use curl in its place.
		m.mustRunScript(t,
			"id prometheus || useradd --system --user-group prometheus; mkdir -p /etc/prometheus; apt() { :; }; systemctl() { :; }\n"+
				codeBlockAfterHeading(t, page, "## Set up Prometheus and Grafana", "sh"))
		metrics := m.mustRunScript(t, `cd /etc/prometheus; as() { setpriv --reuid prometheus --regid prometheus --init-groups "$@"; }
			option() { as sed -n "s/^ *$1 \([^ ]*\).*/\1/p" prometheus.yml; }
			as grep --quiet LockstepNodeDown "$(as sed -n '/^rule_files:/{n;s/ *- //p}' prometheus.yml)"
			as curl --silent --show-error --fail --cacert "$(option ca_file:)" --connect-to ::127.0.0.1:7421 \
				--header "Authorization: Bearer $(as cat "$(option credentials_file:)")" "https://$(option server_name:)/metrics"`)
		assert.Contains(t, metrics, "\nlockstep_ready 1\n")
	})

	t.Run("clients on the machine of a node", func(t *testing.T) {
		m.mustRunScript(t, `ssh() { shift; "$@"; }; scp() { cp "${@/#root@backup1:/}"; }`+"\n"+
			codeBlockAfterHeading(t, page, "## Set up a client machine", "sh"))
		m.mustRunScript(t, "useradd nightly\n"+codeBlockAfterHeading(t, page, "## Allow non-root users", "sh"))
		m.mustRunScript(t, "systemctl restart lockstepd; lockstep status --wait 1m")
		m.mustRunScript(t, "cd /; HOME=/nonexistent setpriv --reuid nightly --regid nightly --init-groups lockstep lock /nightly -- true")
		out, err := m.runScript("lockstep backup save stolen")
		require.EqualError(t, err, "exit status 77", out)
		m.mustRunScript(t, "for key in node-key.pem admin-token; "+
			"do setpriv --reuid nightly --regid nightly --init-groups test ! -r /etc/lockstep/$key; done")
	})

	t.Run("a start by root", func(t *testing.T) {
		out, err := m.runScript("systemctl stop lockstepd; timeout 10 lockstepd serve --config /etc/lockstep/node.yaml")
		require.EqualError(t, err, "exit status 78", out)
		assert.Contains(t, out, "belongs to the user lockstep")
		status := m.mustRunScript(t,
			"chown root: /var/lib/lockstep/lock; systemctl start lockstepd || systemctl show --property ExecMainStatus lockstepd")
		assert.Contains(t, status, "ExecMainStatus=78", "systemd must not restart it for ever")
		m.mustRunScript(t, "chown -R lockstep /var/lib/lockstep; systemctl start lockstepd")
	})

	// The check must report resources that root can access but the service user cannot.
	for name, c := range map[string]struct{ prepare, option, wantText string }{
		"root-owned directory": {
			"install -d -m 700 /srv/mine", "audit: {directory: /srv/mine}", "audit.directory: the user lockstep cannot write to /srv/mine",
		},
		"backups of root": {"install -d -m 700 /srv/roots", "backup: {directory: /srv/roots}", "chown -R lockstep /srv/roots"},
		"inaccessible parent directory": {
			"install -d -m 700 /srv/closed; install -d -o lockstep /srv/closed/a", "data: /srv/closed/a", "chmod o+x /srv/closed)",
		},
		"under /home": {"install -d -o lockstep /home/backups", "backup: {directory: /home/backups}", "cannot access /home"},
		"under /etc":  {"install -d -o lockstep /etc/backups", "backup: {directory: /etc/backups}", "this location is read-only"},
		"temporary audit log": {
			"true", "audit: {directory: /var/tmp/audit}", "audit.directory: /var/tmp/audit is in a temporary directory",
		},
		"temporary data":         {"true", "data: /tmp/data", "data: /tmp/data is in a temporary directory"},
		"temporary backups":      {"install -d -o lockstep /run/backups", "backup: {directory: /run/backups}", "temporary directory"},
		"link to temporary ones": {"ln -s /var/tmp /srv/link", "audit: {directory: /srv/link/audit}", "temporary directory"},
		"token of root": {
			"openssl rand -hex 32 > token; install -m 600 token /etc/lockstep/roots", "admin: {token: roots}", "chgrp lockstep /etc/lockstep/roots",
		},
		"key of root": {
			"install -m 640 n1/node-key.pem /etc/lockstep/k", "tls: {ca: ca.pem, certificate: node.pem, key: k}", "chgrp lockstep /etc/lockstep/k",
		},
		"key that all can read": {
			"install -m 644 n1/node-key.pem /etc/lockstep/o", "tls: {ca: ca.pem, certificate: node.pem, key: o}", "chmod 640 /etc/lockstep/o",
		},
		"port of the system": {"true", `admin: {listen: "127.0.0.1:80"}`, "admin.listen: cannot listen on 127.0.0.1:80"},
		"data that root created": {
			"install -d -o lockstep /srv/data; install -d -m 700 /srv/data/log",
			"data: /srv/data", "data: the user lockstep cannot write to /srv/data",
		},
	} {
		t.Run(name, func(t *testing.T) {
			key, _, _ := strings.Cut(c.option, ":")
			require.NoError(t, os.WriteFile(filepath.Join(lab, "option"), []byte(c.option+"\n"), 0o600))
			m.mustRunScript(t, c.prepare+"; sed '/^"+key+":/,/^$/d' plain.yaml | cat - option > /etc/lockstep/node.yaml")
			out, err := m.runScript("lockstepd serve --config /etc/lockstep/node.yaml --check")
			require.Error(t, err, out)
			assert.Contains(t, out, c.wantText)
			assert.Contains(t, out, "The service would get this error.")
			for _, remedy := range []string{"cannot access /home", "this location is read-only"} {
				assert.Equal(t, c.wantText == remedy, strings.Contains(out, remedy), out)
			}
			assert.Equal(t, strings.Contains(c.prepare, "-m 700") && !strings.Contains(c.wantText, "chmod"), strings.Contains(out, "chown"), out)
		})
	}
}
