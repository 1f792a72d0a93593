package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// cronHostScript runs in new namespaces. It hides the machine's crontabs, installs its own, and starts cron.
const cronHostScript = `
hostname "$HOST"
for dir in /run /var/spool/cron /etc/cron.*/; do mount -t tmpfs -o mode=755 none "$dir"; done
[ ! -e /etc/crontab ] || mount --bind /dev/null /etc/crontab
mkdir -m 700 /var/spool/cron/crontabs
install -m 600 crontab /var/spool/cron/crontabs/root
echo ready
exec "$CRON" -f
`

// cronJobScript logs its runs and exit codes in a directory for each minute, so that the test does not
// rely on Lockstep's run IDs. The command keeps running until the test lets it finish.
const cronJobScript = `
cd "$(date -u +%FT%H:%M:00Z)" || exit
"$LOCKSTEP" lock /cron/report --once-per '* * * * *' --time-zone UTC -- \
	sh -c 'echo "$LOCKSTEP_RUN_ID $(hostname)" >> runs; until [ -e finish ]; do sleep 0.1; done' >> output 2>&1
echo $? >> codes
`

func TestCronRunsOncePerMinuteAcrossLeaderKills(t *testing.T) {
	testenv.SkipIfShort(t, "waits for cron for four minutes")
	cron, unshare := testenv.FindBinaryOrSkip(t, "cron", "/usr/sbin/cron"), testenv.FindBinaryOrSkip(t, "unshare")
	namespaces := []string{"--mount", "--propagation=private", "--uts", "--pid", "--mount-proc", "--kill-child"}
	if out, err := exec.Command(unshare, append(namespaces, "true")...).CombinedOutput(); err != nil {
		t.Skipf("needs root and namespaces: %s", out)
	}
	t.Parallel()
	c, dir := harness.StartCluster(t, harness.Options{NodeCount: 3}), t.TempDir()
	crontab := fmt.Sprintf("MAILTO=\"\"\nLOCKSTEP=%s\nLOCKSTEP_DATA=%s\n* * * * * cd %s && sh job\n",
		harness.BinaryPath(t, "lockstep"), c.DataDir, dir)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte(crontab), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "job"), []byte(cronJobScript), 0o600))
	hosts := []string{"web1", "web2", "web3"}
	for _, host := range hosts {
		harness.StartProcess(t, harness.Command{
			Path: unshare, Args: append(namespaces, "sh", "-ec", cronHostScript), Dir: dir, Env: []string{"HOST=" + host, "CRON=" + cron},
		}).WaitLineWithPrefix(t, "ready")
	}
	withoutLeader := func(during func()) {
		leader := c.WaitLeader(t)
		leader.Kill(t)
		during()
		c.WaitLeader(t)
		leader.Start(t)
		c.WaitCaughtUp(t, c.Nodes...)
	}

	const minutes, startup = 4, 10 * time.Second
	for i := range minutes {
		minute := time.Now().UTC().Add(startup + time.Minute).Truncate(time.Minute)
		id := minute.Format(time.RFC3339)
		require.NoError(t, os.Mkdir(filepath.Join(dir, id), 0o700))
		read := func(name string) string {
			data, _ := os.ReadFile(filepath.Join(dir, id, name)) // the job may not have created it yet
			return string(data)
		}
		// Cron starts jobs about one second into the minute. One leader dies around then, and
		// another just before the outcome is recorded.
		time.Sleep(time.Until(minute) + time.Second + time.Duration(i)*250*time.Millisecond)
		withoutLeader(func() {
			harness.Eventually(t, "the start of "+id, func() bool { return read("runs") != "" })
		})
		withoutLeader(func() { require.NoError(t, os.WriteFile(filepath.Join(dir, id, "finish"), nil, 0o600)) })
		harness.Eventually(t, "the exit of all hosts", func() bool { return strings.Count(read("codes"), "\n") == len(hosts) })

		assert.Equal(t, "0\n0\n0\n", read("codes"), read("output"))
		require.Regexp(t, "^"+id+` web\d\n$`, read("runs"))
		host := strings.Fields(read("runs"))[1]
		assertCLIExit(t, c, 0, id+" +succeeded +"+host+" ", "runs", "/cron/report")
		t.Logf("%s ran on %s", id, host)
	}
}
