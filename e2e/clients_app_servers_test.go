//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const (
	appServerCallers     = 8
	appServerTargetCount = 15 * appServerCallers
	gunicornCommand      = "$python -m gunicorn with_django --bind $ADDRESS --workers 2 "
	celeryCommand        = `redis-server --bind ${ADDRESS%:*} --port ${ADDRESS#*:} --save '' &
		until redis-cli -u redis://$ADDRESS ping; do sleep 0.1; done; $python with_celery.py; $python -m celery -A with_celery worker `
)

// appServer is a script that runs an application from testdata/hosts.
type appServer struct {
	name, startScript string
	// isWebApp is set if the application increments the counter on each request to $ADDRESS. Otherwise it
	// counts up to $TOTAL.
	isWebApp      bool
	exitsWhenDone bool
}

var appServers = []appServer{
	{name: "gunicorn", startScript: gunicornCommand, isWebApp: true},
	{name: "gunicorn with threads", startScript: gunicornCommand + "--threads 4 --preload", isWebApp: true},
	{name: "gunicorn with gevent", startScript: gunicornCommand + "-k gevent", isWebApp: true},
	{name: "gunicorn with gevent after the import", startScript: gunicornCommand + "-k gevent --preload", isWebApp: true},
	{
		name: "uWSGI", startScript: "$uwsgi --master --processes 3 --max-requests 20 --http-socket $ADDRESS --module with_django", isWebApp: true,
	},
	{
		name: "FastAPI", startScript: "$python -m uvicorn with_fastapi:app --host ${ADDRESS%:*} --port ${ADDRESS#*:} --workers 2", isWebApp: true,
	},
	{name: "Celery", startScript: celeryCommand + "--concurrency 3"},
	{name: "Celery with eventlet", startScript: celeryCommand + "--concurrency 8 --pool eventlet"},
	{name: "Express", startScript: "$node with_express.cjs", isWebApp: true},
	{name: "Jest", startScript: "$node node_modules/.bin/jest counter", exitsWhenDone: true},
	{
		name: "esbuild", exitsWhenDone: true,
		startScript: `$esbuild with_bundle.mjs --bundle --minify --platform=node --format=esm --outfile=$COUNTER.mjs
		$node $COUNTER.mjs`,
	},
}

// testClientsInAppServers needs the packages of testdata/requirements.txt, which `make e2e` installs.
func testClientsInAppServers(t *testing.T, python, typescript installedClient) {
	t.Helper()
	dir := t.TempDir()
	variables := fmt.Sprintf("export PYTHONPATH=%q HOSTS=$PWD; python=%q uwsgi=%q node=%q esbuild=$PWD/esbuild\n", python.dir,
		python.interpreter, testenv.FindBinaryOrSkip(t, "pyuwsgi"), typescript.interpreter)
	runBashScript(t, dir, `cp "$root"/e2e/testdata/hosts/* .; npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
		ln -s "$root"/client/typescript/node_modules/.bin/esbuild .; cp -R '`+typescript.dir+`'/node_modules/lockstep-client node_modules`)
	for _, h := range appServers {
		h.startScript = variables + h.startScript
		t.Run(h.name, func(t *testing.T) { h.runCounterWithLeaderKill(t, dir) })
	}
	t.Run("the fixtures of the READMEs", func(t *testing.T) {
		pytest := "import pytest, lockstep.testing\n@pytest" + docCodeBlockAfter(t, "../client/python/README.md", "```python\n@pytest")
		require.NoError(t, os.WriteFile(dir+"/test_readme.py", []byte(pytest), 0o600))
		require.NoError(t, os.WriteFile(dir+"/readme.test.js", []byte(docCodeBlockAfter(t, "../client/typescript/README.md", "```js")), 0o600))
		runBashScript(t, dir, variables+"$python -m pytest test_readme.py; timeout 120 $node node_modules/.bin/jest readme")
	})
}

// docCodeBlockAfter returns the rest of the code block that starts with begin.
func docCodeBlockAfter(t *testing.T, page, begin string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	_, code, found := strings.Cut(string(text), begin)
	require.True(t, found, begin)
	code, _, _ = strings.Cut(code, "```")
	return code
}

// runCounterWithLeaderKill kills the leader while the application is counting. Counting pauses
// two-thirds of the way through to wait for the kill.
func (s appServer) runCounterWithLeaderKill(t *testing.T, dir string) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	counter, address := filepath.Join(t.TempDir(), "counter"), harness.FreeAddress(t)
	pause := fmt.Sprint(counter, "-pause-", appServerTargetCount*2/3)
	require.NoError(t, errors.Join(os.WriteFile(counter, []byte("0000"), 0o600), os.WriteFile(pause, nil, 0o600)))
	env := []string{"LOCKSTEP_DATA=" + c.DataDir, "COUNTER=" + counter, "ADDRESS=" + address, "TOTAL=" + strconv.Itoa(appServerTargetCount)}
	p := harness.StartProcess(t, harness.Command{Path: "/bin/bash", Args: []string{"-euc", s.startScript}, Dir: dir, Env: env})
	defer func() {
		if t.Failed() {
			t.Log(p.Output())
		}
	}()
	failures := make([]error, appServerCallers)
	var callers sync.WaitGroup
	if s.isWebApp {
		awaitListener(t, address)
		for i := range appServerCallers {
			callers.Go(func() {
				failures[i] = getRepeatedly(fmt.Sprintf("http://%s/%d", address, i%2), appServerTargetCount/appServerCallers)
			})
		}
	}
	harness.Eventually(t, "a third of the count", func() bool { return readCounter(t, counter) >= appServerTargetCount/3 })
	c.WaitLeader(t).Kill(t)
	require.NoError(t, os.Remove(pause))
	callers.Wait()
	require.NoError(t, errors.Join(failures...))
	harness.Eventually(t, "the whole count", func() bool { return readCounter(t, counter) == appServerTargetCount })
	if s.exitsWhenDone {
		require.Zero(t, p.Wait(t))
	}
	require.NotRegexp(t, "Traceback|no longer safe to use", p.Output())
}

func awaitListener(t *testing.T, address string) {
	t.Helper()
	harness.Eventually(t, "a server at "+address, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
}

func getRepeatedly(url string, times int) error {
	caller := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	for range times {
		response, err := caller.Get(url)
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
	}
	return nil
}

func readCounter(t *testing.T, file string) int {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	n, err := strconv.Atoi(string(text))
	require.NoError(t, err)
	return n
}
