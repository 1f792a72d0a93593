//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// TestShellJobs covers behavior that scripts depend on. Each subtest uses a separate namespace.
func TestShellJobs(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"eval fails with its command", testEvalPropagatesFailure},
		{"only a failed command leaves a lock", testLockPersistsOnlyOnFailure},
		{"reentrant describes the named locks", testReentrantEnvVariables},
		{"reentrant ends with the lock that it uses", testReentrantJobStopsWithOuterLock},
		{"reentrant commands are sequential", testReentrantIsSequential},
		{"reentrant rejects a sibling that exec made its child", testReentrantRejectsSiblingAfterExec},
		{"reentrant stops its background processes", testReentrantStopsOrphans},
		{"reentrant has the outer command's time to stop", testReentrantInheritsYieldTimeout},
		{"skip is reported in CI", testSkipPrintsProgressInCI},
		{"a permit gets its number", testPermitNumberAssigned},
		{"a number outlasts its broken permit", testPermitNumberHeldAfterForceRelease},
		{"an idle lock does not conflict", testSkipFailsOnOrphanedOrDelayedLock},
		{"the latest runs last", testLatestDropsOlderRequest},
		{"nesting is found without variables", testNestingDetectedWithoutEnv},
		{"set rejects empty input", testSetRejectsEmptyInput},
		{"get returns the exact bytes", testGetReturnsExactBytes},
		{"endless input is rejected", testEndlessInputIsRejected},
		{"empty lists have a time", testEmptyListsHaveTimestamp},
	} {
		t.Run(part.name, func(t *testing.T) {
			t.Parallel()
			part.run(t, c)
		})
	}
}

// startJob starts a script in a new directory.
func startJob(t *testing.T, c *harness.Cluster, script string) *harness.Process {
	t.Helper()
	path := filepath.Dir(harness.BinaryPath(t, "lockstep")) + ":" + os.Getenv("PATH")
	return harness.StartProcess(t, harness.Command{
		Path: "/bin/sh", Args: []string{"-c", script}, Dir: t.TempDir(), Env: []string{"LOCKSTEP_DATA=" + c.DataDir, "PATH=" + path},
	})
}

func assertJobExits(t *testing.T, c *harness.Cluster, script string, code int, wantText string) {
	t.Helper()
	p := startJob(t, c, script)
	assert.Equal(t, code, p.Wait(t), "%s\n%s", script, p.Output())
	assert.Contains(t, p.Output(), wantText, script)
}

// startJobHoldingLock acquires locks and holds them until the test sends a line.
func startJobHoldingLock(t *testing.T, c *harness.Cluster, args string) *harness.Process {
	t.Helper()
	p := startJob(t, c, "exec lockstep lock "+args+" -- sh -c 'echo holding; read go'")
	p.WaitLineWithPrefix(t, "holding")
	return p
}

func testEvalPropagatesFailure(t *testing.T, c *harness.Cluster) {
	startJobHoldingLock(t, c, "/eval/a --shared")
	assertJobExits(t, c, `lockstep lock /eval/a --shared -- sh -c 'eval "$(lockstep convert X --try)"'`, 75, "cannot convert the lock to X")
	assertJobExits(t, c, `eval "$(lockstep convert X --typo)"`, 64, "")
	assertJobExits(t, c, `eval "$(lockstep validate)"`, 64, "")
	assertJobExits(t, c, `eval "$(lockstep acquire /eval/a --try --env)"`, 75, "")
	assertJobExits(t, c, `eval "$(lockstep acquire --typo /eval/a --env)"`, 64, "")
	assertJobExits(t, c, `eval "$(lockstep acquire '/eval/b;exit 9' --env)"; echo "<$LOCKSTEP_PATH>"`, 0, "</eval/b;exit 9>")
}

// startQueuedJob starts lockstep, and returns when its request is in a queue at or below the prefix.
func startQueuedJob(t *testing.T, c *harness.Cluster, prefix, args string) *harness.Process {
	t.Helper()
	p := startJob(t, c, "exec lockstep lock "+args)
	harness.Eventually(t, "a waiting request", func() bool {
		_, out := c.RunCLI(t, "waiters", prefix)
		return containsAll(out, fmt.Sprintf("[%d]", p.Pid()))
	})
	return p
}

func testLockPersistsOnlyOnFailure(t *testing.T, c *harness.Cluster) {
	held := startJobHoldingLock(t, c, "/left")
	older := startQueuedJob(t, c, "/left", "/left --latest --persistent -- false")
	older.Signal(t, syscall.SIGSTOP) // so that it gets the lock before it sees the newer one
	newer := startQueuedJob(t, c, "/left", "/left --latest --persistent --wait 20s -- true")
	held.SendLine("")
	held.Wait(t)
	older.Signal(t, syscall.SIGCONT)
	assert.Equal(t, 75, older.Wait(t), older.Output())
	assert.Zero(t, newer.Wait(t), newer.Output())
}

func testReentrantEnvVariables(t *testing.T, c *harness.Cluster) {
	startJobHoldingLock(t, c, "1of3:/named/phones")
	assertJobExits(t, c, `lockstep lock 1of2:/named/licences 1of3:/named/phones -- lockstep lock /named/b -- lockstep `+
		`lock 1of3:/named/phones --reentrant -- sh -c 'echo "$LOCKSTEP_PATH $LOCKSTEP_PERMIT <$LOCKSTEP_PATH_2>"'`,
		0, "/named/phones 2 <>")
	assertJobExits(t, c, `lockstep lock /named/a -- sh -c 'outer=$LOCKSTEP_TOKEN lockstep lock /named/a /named/b --reentrant `+
		`-- sh -c "$0"' 'eval "$(lockstep validate)" && [ $outer = $LOCKSTEP_TOKEN ] && echo $LOCKSTEP_PATH $LOCKSTEP_PATH_2'`,
		0, "/named/a /named/b")
	assertJobExits(t, c, `lockstep lock /named/a -- lockstep lock /named/b -- lockstep lock /named/a --reentrant -- lockstep convert S`, 64,
		"/named/a is not held by the innermost")
	for _, flags := range []string{"--hold 1m", "--persistent", "--permits 1/3"} {
		assertJobExits(t, c, "lockstep lock /named/a -- lockstep lock /named/a --reentrant "+flags+" -- true",
			64, "an outer command holds /named/a")
	}
}

func testReentrantIsSequential(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, `
mkfifo begun go
cat >job <<'END'
inner="lockstep lock /sequential --reentrant --"
$inner sh -c 'echo >begun; read x <go' &
read x <begun
$inner true; sibling=$?
lockstep lock /sequential-other -- $inner true; indirect=$?
echo >go
wait
$inner sh -c "$inner $inner true && true"; nested=$?
$inner lockstep convert S; borrowed=$?
lockstep convert S
echo "sibling $sibling, indirect $indirect, nested $nested, borrowed downgrade $borrowed, own downgrade $?"
END
lockstep lock /sequential -- sh job`, 0, "sibling 64, indirect 64, nested 0, borrowed downgrade 64, own downgrade 0")
}

func testReentrantRejectsSiblingAfterExec(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, `
mkfifo begun go
cat >job <<'END'
inner="lockstep lock /after-exec --reentrant --"
(read x <begun; $inner true; echo "sibling $?"; echo >go) &
exec $inner sh -c 'echo >begun; read x <go'
END
lockstep lock /after-exec -- sh job`, 0, "sibling 64")
}

func testReentrantStopsOrphans(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, `
mkfifo go result
cat >job <<'END'
exec 3<>go
cat result >output &
lockstep lock /orphans --reentrant --yield 100ms -- sh -c 'exec >result; (read x <&3; echo running) &'
echo >&3
wait
grep running output || echo stopped
END
lockstep lock /orphans -- sh job`, 0, "stopped")
}

func testReentrantInheritsYieldTimeout(t *testing.T, c *harness.Cluster) {
	for _, flags := range []string{"--yield 1m --ttl 10s", "--yield 1ms --ttl 5m"} {
		assertJobExits(t, c, `
mkfifo begun
echo 'trap "sleep 2; echo cleaned up; exit" TERM; echo >begun; while :; do sleep 0.1; done' >worker
lockstep lock /yields `+flags+` -- lockstep lock /yields --reentrant --yield 1ms -- sh -c 'sh worker; true' &
read x <begun
kill $!
wait`, 0, "cleaned up")
	}
}

// A daemon acquires a separate lock and runs a job with --reentrant. The job only survives if it does
// not depend on an outer lock.
func testReentrantJobStopsWithOuterLock(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for uses, want := range map[string]string{"outer": "ended", "own": "lives"} {
		assertJobExits(t, c, strings.NewReplacer("NS", "/ends-"+uses, "USES", uses).Replace(`
mkfifo begun go said
echo 'exec 3<>go 4>said; echo >begun; read x <&3; echo lives >&4' >job
exec 5<>go
cat said >heard &
lockstep lock NS/outer -- sh -c 'setsid lockstep lock NS/own -- lockstep lock NS/USES --reentrant -- sh job & read x <begun'
echo >&5
wait
grep lives heard || echo ended`), 0, want)
	}
}

func testSkipPrintsProgressInCI(t *testing.T, c *harness.Cluster) {
	startJobHoldingLock(t, c, "/speaks")
	startJob(t, c, "CI=true exec lockstep lock /speaks --skip --wait 30m -- true").WaitLineWithPrefix(t, "lockstep: waiting for /speaks")
}

func testPermitNumberAssigned(t *testing.T, c *harness.Cluster) {
	const phone = `1of1:/lab/phones -- sh -c 'echo "phone $LOCKSTEP_PERMIT"'`
	held := startJobHoldingLock(t, c, "1of1:/lab/phones")
	next := startQueuedJob(t, c, "/lab", phone)
	above := startQueuedJob(t, c, "/lab", "/lab -- true")
	held.SendLine("")
	assert.Zero(t, next.Wait(t), next.Output())
	assert.Zero(t, above.Wait(t), above.Output())
	assertJobExits(t, c,
		"lockstep policy /sorted --deadlocks ordered && lockstep lock 1of2:/sorted/a /sorted/z -- printenv LOCKSTEP_PERMIT", 0, "\n1")
}

func testPermitNumberHeldAfterForceRelease(t *testing.T, c *harness.Cluster) {
	dead := c.StartCLI(t, "lock", "1of1:/orphan", "--ttl", "10m", "--", "sh", "-c", `echo "phone $LOCKSTEP_PERMIT"; exec sleep 60`)
	dead.WaitLineWithPrefix(t, "phone 1")
	dead.Kill(t)
	assertJobExits(t, c, "lockstep release /orphan --force --now", 0, "")
	revoked := startJob(t, c, "exec lockstep lock 1of1:/orphan -- true")
	revoked.WaitLineWithPrefix(t, "lockstep: waiting for a previous holder to release a permit number")
	assertJobExits(t, c, "lockstep release /orphan --force", 0, "")
	assert.Equal(t, 75, revoked.Wait(t), revoked.Output())
	next := startJob(t, c, "exec lockstep lock 1of1:/orphan -- true")
	next.WaitLineWithPrefix(t, "lockstep: waiting for a previous holder to release a permit number")
	assertJobExits(t, c, "lockstep release /orphan/permit/1 --force --now", 0, "")
	assert.Zero(t, next.Wait(t), next.Output())
}

func testSkipFailsOnOrphanedOrDelayedLock(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, "lockstep lock /idle/a/x --persistent -- false", 1, "")
	const failed = "lockstep release /idle/a/x --force"
	for _, path := range []string{"/idle/a", "/idle/a/x/y"} {
		assertJobExits(t, c, "lockstep lock "+path+" --wait 100ms --conflict-exit-code 0 -- true", 75, failed)
	}
	startQueuedJob(t, c, "/idle", "/idle/a/x /idle/free -- true")
	startQueuedJob(t, c, "/idle", "/idle/free /idle/further -- true")
	assertJobExits(t, c, "lockstep lock /idle/further --skip -- true", 75, failed)

	startJobHoldingLock(t, c, "/idle/d/x --delay 1m")
	assertJobExits(t, c, "lockstep release /idle/d/x --force --now", 0, "")
	for _, path := range []string{"/idle/d", "/idle/d/x/y"} {
		assertJobExits(t, c, "lockstep lock "+path+" --skip -- true", 75, "/idle/d/x has no holder")
	}

	startJobHoldingLock(t, c, "/idle/used")
	startQueuedJob(t, c, "/idle", "/idle/used /idle/next -- true")
	assertJobExits(t, c, "lockstep lock /idle/next --skip -- false", 0, "")
}

func testLatestDropsOlderRequest(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, "lockstep policy /last --queue priority", 0, "")
	held := startJobHoldingLock(t, c, "/last/d")
	blog := startQueuedJob(t, c, "/last", "/last/d /last/blog --latest -- true")
	older := startQueuedJob(t, c, "/last", "/last/d /last/shop --latest -- true")
	older.Signal(t, syscall.SIGSTOP) // so that it never sees the newer one wait
	newer := startQueuedJob(t, c, "/last", "/last/d /last/shop --latest --priority 5 -- true")
	held.SendLine("")
	held.Wait(t)
	older.Signal(t, syscall.SIGCONT)
	assert.Equal(t, 75, older.Wait(t), older.Output())
	assert.Zero(t, newer.Wait(t), newer.Output())
	assert.Zero(t, blog.Wait(t), "it has other locks: %s", blog.Output())
}

func testNestingDetectedWithoutEnv(t *testing.T, c *harness.Cluster) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	assertJobExits(t, c,
		`lockstep lock /bare -- env -i "$(command -v lockstep)" --data "$LOCKSTEP_DATA" lock /bare --reentrant --skip -- echo ran`, 0, "ran")
	// Simulate another user by dropping capabilities and removing the directory's permissions.
	asOtherUser := ""
	if os.Geteuid() == 0 {
		asOtherUser = "setpriv --bounding-set -all --inh-caps -all "
		if startJob(t, c, asOtherUser+"true").Wait(t) != 0 {
			t.Skip("needs setpriv: root must give up its capabilities")
		}
	}
	const script = `lockstep lock /bare -- sh -c 'chmod 0 ${LOCKSTEP_CONTROL%%/*}; ` +
		`%slockstep lock %s --reentrant --skip -- echo ran; code=$?; chmod 700 ${LOCKSTEP_CONTROL%%/*}; exit $code'`
	assertJobExits(t, c, fmt.Sprintf(script, asOtherUser, "/bare"), 77, "--reentrant cannot tell")
	assertJobExits(t, c, fmt.Sprintf(script, asOtherUser, "/bare-free"), 0, "ran")
}

func testEmptyListsHaveTimestamp(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, "lockstep lock /times -- true", 0, "") // start the log clock
	_, out := c.RunCLI(t, "waiters", "/times", "-o", "json")
	assert.Regexp(t, `"now_time": "[^"]+",\s+"now_ns": [1-9]`, out)
	assert.Contains(t, c.StartCLI(t, "watch", "/times", "--listing", "-o", "json").WaitLineWithPrefix(t, "{"), `"time":"`)
}

func testSetRejectsEmptyInput(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, "echo precious | lockstep set /piped -", 0, "")
	assertJobExits(t, c, "false | lockstep set /piped -", 64, `to clear it, run: lockstep set /piped ""`)
	assertJobExits(t, c, "lockstep get /piped", 0, "precious")
}

func testGetReturnsExactBytes(t *testing.T, c *harness.Cluster) {
	for _, value := range []string{`\000\377\r`, `text`, `line\n`, `lines\n\n`} {
		assertJobExits(t, c, "printf '"+value+"' | lockstep set /exact - && "+
			`[ "$(lockstep get /exact | od -b)" = "$(printf '`+value+`' | od -b)" ]`, 0, "")
	}
	assertJobExits(t, c, `lockstep set /exact 7; lockstep get /exact --follow | { read -r v && echo "line $v"; }`, 0, "line 7")
}

func testEndlessInputIsRejected(t *testing.T, c *harness.Cluster) {
	for script, limit := range map[string]string{
		"lockstep renew @/dev/zero":     "1 MiB",
		"lockstep release @/dev/zero":   "1 MiB",
		"lockstep acl load /dev/zero":   "16 MiB",
		"yes | lockstep acl load -":     "16 MiB",
		"yes | lockstep set /endless -": "at most 4096 bytes",
	} {
		assertJobExits(t, c, script, 64, limit)
	}
}
