//go:build unix

package e2e

import (
	"database/sql"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func (e *exampleEnv) startInTerminal(t *testing.T, script string) *harness.Terminal {
	t.Helper()
	return e.cluster.StartTerminal(t, "/bin/sh", "-c", "cd '"+e.dir+"'; PATH='"+e.dir+"':$PATH; "+script)
}

// runDeployScript deploys from two terminals. The second reports the current holder, waits, and then gives up.
func runDeployScript(t *testing.T, p *exampleEnv, code string) {
	p.writeScript(t, "deploy", code)
	p.writeScript(t, "rsync", "#!/bin/sh\necho copying\nread answer\n")
	p.writeScript(t, "ssh", "#!/bin/sh\necho ssh \"$@\"\n")
	one := p.startInTerminal(t, "./deploy; echo code-$?")
	one.WaitText(t, "copying")
	two := p.startInTerminal(t, "./deploy; echo code-$?")
	message := regexp.MustCompile(`(?m)^lockstep: waiting for /deploy, which \S+@\S+\[\d+\] deploy has held for [\dhms.]+`)
	assert.Regexp(t, message, readGuide(t, "ci-cd"))
	harness.Eventually(t, "the name of who deploys", func() bool { return message.MatchString(two.Screen()) })
	two.SendKeys(t, "\x03")
	two.WaitClosed(t)
	assert.NotContains(t, two.Screen(), "copying")
	one.SendKeys(t, "\n")
	one.WaitText(t, "ssh web1 systemctl restart shop\ncode-0")
}

func runTerraformExample(t *testing.T, p *exampleEnv, code string) {
	p.writeScript(t, "terraform", `#!/bin/sh
echo "$1"
[ "$*" = apply ] || exit 0
printf 'Enter a value: '
read answer
echo "the answer is $answer"
`)
	term := p.startInTerminal(t, code+"echo code-$?")
	if !strings.Contains(code, "plan") {
		term.WaitText(t, "Enter a value: ")
		term.SendKeys(t, "yes\n")
		term.WaitText(t, "the answer is yes")
	}
	term.WaitText(t, "apply\n")
	term.WaitText(t, "code-0")

	// Like Terraform's providers, this one ignores SIGINT and dies of SIGTERM.
	p.writeScript(t, "terraform", `#!/bin/sh
[ "$1" = apply ] || exit 0
rm -f interrupted
trap 'touch interrupted; wait' INT
sh -c 'echo creating; until [ -e interrupted ]; do sleep 0.05; done; echo created' &
wait
`)
	term = p.startInTerminal(t, code+"echo code-$?; read line")
	term.WaitText(t, "creating")
	p.cluster.MustRunCLI(t, "release", "/terraform/prod", "--force")
	term.WaitText(t, "code-76")
	assert.Contains(t, term.Screen(), "created")
}

// runRemoteCommandExample locally runs commands intended for other machines and containers.
func runRemoteCommandExample(t *testing.T, p *exampleEnv, code string) {
	p.writeScript(t, "ssh", "#!/bin/sh\nshift\nexec sh -c \"$*\"\n")
	p.writeScript(t, "docker", "#!/bin/sh\nwhile [ \"$1\" != shop/report ]; do shift; done\nshift\nexec lockstep \"$@\"\n")
	p.writeScript(t, "kubectl", "#!/bin/sh\nshift 3\nexec \"$@\"\n")
	runShellExample(t, p, code)
	assert.NotEmpty(t, p.readStubLog(t)[0])
}

// startInPIDNamespace starts a command as process 1 of a PID namespace, as container runtimes do.
func (e *exampleEnv) startInPIDNamespace(t *testing.T, command ...string) *harness.Process {
	t.Helper()
	unshare := []string{"unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command(unshare[0], slices.Concat(unshare[1:], []string{"true"})...).CombinedOutput(); err != nil {
		t.Skipf("needs unshare and user namespaces: %v: %s", err, out)
	}
	return e.startCommand(t, []string{"PATH=" + e.dir + ":/usr/bin:/bin"}, slices.Concat(unshare, command)...)
}

func runDockerfileExample(t *testing.T, p *exampleEnv, code string) {
	part := func(instruction string) (command []string) {
		m := regexp.MustCompile(`(?m)^` + instruction + ` (.*)$`).FindStringSubmatch(p.localizeExample(code))
		require.NotNil(t, m, instruction)
		require.NoError(t, json.Unmarshal([]byte(m[1]), &command))
		return command
	}
	entrypoint := part("ENTRYPOINT")
	p.checkJobRunsOnce(t, "/jobs/report", "report", func() *harness.Process {
		return p.startInPIDNamespace(t, slices.Concat(entrypoint, part("CMD"))...)
	})

	entrypoint = slices.Delete(entrypoint, slices.Index(entrypoint, "--once-per"), len(entrypoint)-1) // so that each container runs
	failed := p.startInPIDNamespace(t, slices.Concat(entrypoint, []string{"sh", "-c", "exit 7"})...)
	assert.Equal(t, 7, failed.Wait(t), failed.Output())

	// The command leaves orphans that only PID 1 can reap. The container is then stopped.
	stopped := p.startInPIDNamespace(t, slices.Concat(entrypoint, []string{"sh", "-c", `
trap 'echo stopping; exit 3' TERM
for i in 1 2 3; do sh -c 'sleep 0.1 &'; done
while pidof sleep >/dev/null; do :; done
echo "zombies: $(grep -l 'State:.Z' /proc/[0-9]*/status | wc -l)"
while :; do sleep 0.05; done`})...)
	assert.Equal(t, "0", stopped.WaitLineWithPrefix(t, "zombies: "))
	inside := childPIDs(t, stopped.Pid()) // env has become unshare, and its child is process 1
	require.Len(t, inside, 1)
	require.NoError(t, syscall.Kill(inside[0], syscall.SIGTERM))
	stopped.WaitLineWithPrefix(t, "stopping")
	code1, out := p.cluster.RunCLI(t, "lock", "/jobs/report", "--wait", "20s", "--", "true")
	assert.Zero(t, code1, out)
	assert.Equal(t, 3, stopped.Wait(t))
}

func runKubernetesCronJob(t *testing.T, p *exampleEnv, code string) {
	var job struct {
		Spec struct {
			JobTemplate struct {
				Spec struct {
					Template struct {
						Spec struct {
							Containers []struct{ Command, Args []string }
						}
					}
				}
			} `yaml:"jobTemplate"`
		}
	}
	require.NoError(t, yaml.Unmarshal([]byte(p.localizeExample(code)), &job))
	containers := job.Spec.JobTemplate.Spec.Template.Spec.Containers
	require.Len(t, containers, 1)
	p.checkJobRunsOnce(t, "/jobs/report", "report", func() *harness.Process {
		return p.startInPIDNamespace(t, slices.Concat(containers[0].Command, containers[0].Args)...)
	})
}

// runFencedUpdateExample runs the command twice and delivers the updates to the database out of order.
func runFencedUpdateExample(t *testing.T, p *exampleEnv, code string) {
	testenv.SkipWithoutSQLite(t)
	p.writeScript(t, "psql", "#!/bin/sh\necho \"$3\" >>\"${0%/*}/log\"\necho done\n")
	runShellExample(t, p, code)
	runShellExample(t, p, code)
	updates := p.readStubLog(t)
	require.Len(t, updates, 2)
	db, err := sql.Open("sqlite", filepath.Join(p.dir, "shop.db"))
	require.NoError(t, err)
	defer db.Close()
	_, err = db.ExecContext(t.Context(), "CREATE TABLE report (total, token); INSERT INTO report VALUES (0, 0)")
	require.NoError(t, err)
	for i, want := range []int64{1, 0} {
		result, err := db.ExecContext(t.Context(), updates[1-i])
		require.NoError(t, err)
		changed, err := result.RowsAffected()
		require.NoError(t, err)
		assert.Equal(t, want, changed, updates[1-i])
	}
}

// compareWithFlock runs the guide's equivalent commands against a free lock, then runs the
// non-blocking ones against a held lock.
func compareWithFlock(t *testing.T, p *exampleEnv, page string) {
	rows := regexp.MustCompile("(?m)^\\| `(flock .*)` \\| `(lockstep .*)` \\|$").FindAllStringSubmatch(page, -1)
	require.Len(t, rows, 7)
	testenv.FindBinaryOrSkip(t, "flock")
	run := func(command string) (int, string) {
		s := p.startCommand(t, []string{"PATH=" + p.dir + ":/usr/bin:/bin"}, "/bin/sh", "-c", p.localizeExample(command))
		return s.Wait(t), s.Output()
	}
	for _, row := range rows {
		code, out := run(row[1])
		code2, out2 := run(row[2])
		assert.Zero(t, code, row[1])
		assert.Zero(t, code2, row[2])
		assert.Equal(t, out, out2, row[2])
		assert.Contains(t, out, "report")
	}
	taken := p.startCommand(t, []string{"PATH=" + p.dir + ":/usr/bin:/bin"}, "/bin/sh", "-c",
		p.localizeExample("exec flock /run/report.lock lockstep lock /report -- sh -c 'echo taken; exec sleep 600'"))
	taken.WaitLineWithPrefix(t, "taken")
	for _, row := range rows {
		if !strings.Contains(row[1], "-n") {
			continue
		}
		code, out := run(row[1])
		assert.Empty(t, out)
		code2, out2 := run(row[2])
		assert.NotContains(t, out2, "report\n")
		if code == 1 {
			code = 75 // as documented
		}
		assert.Equal(t, code, code2, row[2])
	}
}

func runBackupExample(t *testing.T, p *exampleEnv, code string) {
	dir := filepath.Join(p.dir, "backups") + "/"
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.Contains(t, code, "/var/backups/lockstep/")
	runShellExample(t, p, strings.ReplaceAll(code, "/var/backups/lockstep/", dir))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, files, 1)
}
