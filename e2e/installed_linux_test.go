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

// bootSystemd starts systemd as PID 1 in an isolated environment, with a private writable view of the
// host's files and the IP addresses used in the docs.
const bootSystemd = `set -e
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

// exampleConfig is the Debian package's sample configuration, once the package has been extracted to /tmp/admin.
const exampleConfig = "/tmp/admin/usr/share/doc/lockstep/examples/node.yaml"

// machine is an isolated environment running systemd.
type machine struct{ enter []string }

// startMachine boots a machine with folder mounted at /root/lab.
func startMachine(t *testing.T, folder string) machine {
	t.Helper()
	unshare, err := exec.LookPath("unshare")
	require.NoError(t, err)
	init := harness.Start(t, harness.Command{Path: unshare, Args: []string{
		"--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork",
		"--kill-child", "bash", "-c", bootSystemd, "boot", t.TempDir(), folder,
	}})
	if !init.WaitPrinted(t, "booting") {
		t.Skip("this system does not permit a systemd in a namespace: " + init.Output())
	}
	first, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(init.Pid()), "task", strconv.Itoa(init.Pid()), "children"))
	require.NoError(t, err)
	m := machine{[]string{"--target", strings.TrimSpace(string(first)), "--all", "--root"}}
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		switch said, err := m.try("systemctl is-active basic.target"); {
		case err == nil:
			return m
		case init.Ended() || time.Now().After(end):
			t.Skip("systemd does not start in a namespace of this system: " + said + init.Output())
		}
	}
}

func (m machine) try(script string) (output string, err error) {
	command := exec.Command("nsenter", append(m.enter, "bash", "-e", "-o", "pipefail", "-c", "cd /root/lab\n"+script)...)
	command.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	out, err := command.CombinedOutput()
	return string(out), err
}

func (m machine) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(script)
	if err != nil {
		logs, _ := m.try("journalctl --no-pager --lines 15; systemctl status lockstepd")
		require.NoError(t, err, "%s\n%s\n%s", script, out, logs)
	}
	return out
}

// block returns the first code block in the given language after a heading.
func block(t *testing.T, page, heading, language string) string {
	t.Helper()
	_, rest, found := strings.Cut(page, "\n"+heading+"\n")
	require.True(t, found, heading)
	_, rest, found = strings.Cut(rest, "\n```"+language+"\n")
	require.True(t, found, heading)
	code, _, found := strings.Cut(rest, "\n```\n")
	require.True(t, found, heading)
	return code
}

// operatorPages returns the pages about installing and running a cluster, as one string.
func operatorPages(t *testing.T) string {
	t.Helper()
	var pages strings.Builder
	for _, name := range []string{"deploy/linux.md", "deploy/client-setup.md", "operate/backup-and-restore.md", "operate/monitoring.md"} {
		page, err := os.ReadFile("../docs/" + name)
		require.NoError(t, err)
		pages.Write(page)
	}
	return pages.String()
}

// saveInstallSteps writes the examples from docs/deploy/linux.md to files in dir, for use by test scripts.
func saveInstallSteps(t *testing.T, dir string) {
	t.Helper()
	page := operatorPages(t)
	for file, code := range map[string]string{
		"install-1.sh":   block(t, page, "## 2. Create the certificates", "sh"),
		"install-1.yaml": block(t, page, "## 3. Configure the nodes", "yaml"),
		"install-2.sh":   block(t, page, "## 5. Create the cluster", "sh"),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(code+"\n"), 0o600))
	}
}

// The docs must contain every step that TestPackageRunsAsDocumented uses.
func TestPackageStepsAreDocumented(t *testing.T) {
	page := operatorPages(t)
	for _, heading := range []string{
		"## 2. Create the certificates", "### Debian and Ubuntu", "## Schedule backups", "## Expose the metrics",
		"## Set up a client machine", "## Allow non-root users", "## Set up Prometheus and Grafana", "### Other distributions",
	} {
		assert.Contains(t, block(t, page, heading, "sh"), "lockstep", heading)
	}
}

// Install the Debian package under systemd and run the documented commands.
func TestPackageRunsAsDocumented(t *testing.T) {
	built := os.Getenv("LOCKSTEP_E2E_DEB")
	if built == "" {
		t.Skip("`make package` builds the package and runs this")
	}
	require.Zero(t, os.Getuid(), "only root can start systemd in a namespace")
	page := operatorPages(t)

	lab := t.TempDir()
	documented := regexp.MustCompile(`lockstep_\S+\.deb`).FindString(page) // this build's version or architecture may differ
	require.NoError(t, os.Link(built, filepath.Join(lab, documented)))
	m := startMachine(t, lab)
	m.run(t, "dpkg-deb --extract lockstep_*.deb /tmp/admin") // acts as the CA host
	certificates := block(t, page, "## 2. Create the certificates", "sh")
	m.run(t, "PATH=$PATH:/tmp/admin/usr/bin\n"+certificates)

	// Other nodes use the same port here, at other addresses.
	m.run(t, "sed 's/^listen: 0.0.0.0/listen: 10.0.0.1/' "+exampleConfig+" > n1/node.yaml")
	installed := m.run(t, block(t, page, "### Debian and Ubuntu", "sh"))
	assert.Contains(t, installed, "The configuration is valid for the user lockstep.")
	assert.Contains(t, installed, "Running, but cannot serve clients: ")
	for _, other := range []string{"2", "3"} {
		m.run(t, `sed "s/^node: n1/node: n`+other+`/; s/^listen: .*/listen: 10.0.0.`+other+`:7411/; `+
			`s/^advertise: .*/advertise: 10.0.0.`+other+`:7411/; s/^data: .*/data: data/" `+
			`/etc/lockstep/node.yaml > n`+other+`/node.yaml; `+
			`systemd-run --quiet lockstepd serve --config $PWD/n`+other+`/node.yaml --admin-listen ''`)
	}
	m.run(t, "cp /etc/lockstep/node.yaml plain.yaml")
	client := "export LOCKSTEP_CONFIG=$PWD/operator/client.yaml; "
	m.run(t, block(t, page, "## 5. Create the cluster", "sh"))

	t.Run("backups, token and audit directory", func(t *testing.T) {
		m.run(t, block(t, page, "## Schedule backups", "sh"))
		m.run(t, block(t, page, "## Expose the metrics", "sh"))
		m.run(t, "install -d -o lockstep -m 700 /srv/audit")
		options := block(t, page, "## Schedule backups", "yaml") +
			"\n" + block(t, page, "## Expose the metrics", "yaml") + "\naudit: {directory: /srv/audit}\n"
		options = strings.Replace(options, "every: 6h", "every: 1s", 1)
		require.NoError(t, os.WriteFile(filepath.Join(lab, "options"), []byte(options), 0o600))
		m.run(t, "cat options >> /etc/lockstep/node.yaml; lockstepd serve --config /etc/lockstep/node.yaml --check; systemctl restart lockstepd")
		m.run(t, client+"lockstep status --wait 1m; lockstep lock /a -- true")
		harness.Eventually(t, "a backup, and a record of the lock", func() bool {
			_, err := m.try("ls /var/backups/lockstep/*.backup; grep granted /srv/audit/audit.log")
			return err == nil
		})
		metrics := m.run(t, "curl --silent --show-error --fail --cacert /etc/lockstep/ca.pem --connect-to ::127.0.0.1:7421 "+
			"--header \"Authorization: Bearer $(cat /etc/lockstep/admin-token)\" https://node.lockstep.internal/metrics")
		assert.Contains(t, metrics, "\nlockstep_ready 1\n")
	})

	t.Run("Prometheus", func(t *testing.T) {
		// There is no network access, so stub out the Prometheus package and use curl in its place.
		m.run(t, "id prometheus || useradd --system --user-group prometheus; mkdir -p /etc/prometheus; apt() { :; }; systemctl() { :; }\n"+
			block(t, page, "## Set up Prometheus and Grafana", "sh"))
		metrics := m.run(t, `cd /etc/prometheus; as() { setpriv --reuid prometheus --regid prometheus --init-groups "$@"; }
			option() { as sed -n "s/^ *$1 \([^ ]*\).*/\1/p" prometheus.yml; }
			as grep --quiet LockstepNodeDown "$(as sed -n '/^rule_files:/{n;s/ *- //p}' prometheus.yml)"
			as curl --silent --show-error --fail --cacert "$(option ca_file:)" --connect-to ::127.0.0.1:7421 \
				--header "Authorization: Bearer $(as cat "$(option credentials_file:)")" "https://$(option server_name:)/metrics"`)
		assert.Contains(t, metrics, "\nlockstep_ready 1\n")
	})

	t.Run("clients on the machine of a node", func(t *testing.T) {
		m.run(t, `ssh() { shift; "$@"; }; scp() { cp "${@/#root@backup1:/}"; }`+"\n"+block(t, page, "## Set up a client machine", "sh"))
		m.run(t, "useradd nightly\n"+block(t, page, "## Allow non-root users", "sh"))
		m.run(t, "systemctl restart lockstepd; lockstep status --wait 1m")
		m.run(t, "cd /; HOME=/nonexistent setpriv --reuid nightly --regid nightly --init-groups lockstep lock /nightly -- true")
		out, err := m.try("lockstep backup save stolen")
		require.EqualError(t, err, "exit status 77", out)
		m.run(t, "for key in node-key.pem admin-token; "+
			"do setpriv --reuid nightly --regid nightly --init-groups test ! -r /etc/lockstep/$key; done")
	})

	t.Run("a start by root", func(t *testing.T) {
		out, err := m.try("systemctl stop lockstepd; timeout 10 lockstepd serve --config /etc/lockstep/node.yaml")
		require.EqualError(t, err, "exit status 78", out)
		assert.Contains(t, out, "belongs to the user lockstep")
		status := m.run(t, "chown root: /var/lib/lockstep/lock; systemctl start lockstepd || systemctl show --property ExecMainStatus lockstepd")
		assert.Contains(t, status, "ExecMainStatus=78", "systemd must not restart it for ever")
		m.run(t, "chown -R lockstep /var/lib/lockstep; systemctl start lockstepd")
	})

	// The check must report resources that root can access but the service user cannot.
	for name, c := range map[string]struct{ prepare, option, says string }{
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
			m.run(t, c.prepare+"; sed '/^"+key+":/,/^$/d' plain.yaml | cat - option > /etc/lockstep/node.yaml")
			out, err := m.try("lockstepd serve --config /etc/lockstep/node.yaml --check")
			require.Error(t, err, out)
			assert.Contains(t, out, c.says)
			assert.Contains(t, out, "The service would get this error.")
			for _, remedy := range []string{"cannot access /home", "this location is read-only"} {
				assert.Equal(t, c.says == remedy, strings.Contains(out, remedy), out)
			}
			assert.Equal(t, strings.Contains(c.prepare, "-m 700") && !strings.Contains(c.says, "chmod"), strings.Contains(out, "chown"), out)
		})
	}
}
