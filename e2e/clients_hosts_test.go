//go:build unix

package e2e

import (
	"cmp"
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
	hostCallers = 8
	hostTotal   = 15 * hostCallers
	gunicorn    = "$python -m gunicorn with_django --bind $ADDRESS --workers 2 "
	celery      = `redis-server --bind ${ADDRESS%:*} --port ${ADDRESS#*:} --save '' &
		until redis-cli -u redis://$ADDRESS ping; do sleep 0.1; done; $python with_celery.py; $python -m celery -A with_celery worker `
)

// host is a script that runs an application from testdata/hosts.
type host struct {
	name, script string
	// web is set if the application increments the counter on each request to $ADDRESS. Otherwise it
	// counts up to $TOTAL.
	web bool
	// exits is set if the application exits when done.
	exits bool
}

var hosts = []host{
	{name: "gunicorn", script: gunicorn, web: true},
	{name: "gunicorn with threads", script: gunicorn + "--threads 4 --preload", web: true},
	{name: "gunicorn with gevent", script: gunicorn + "-k gevent", web: true},
	{name: "gunicorn with gevent after the import", script: gunicorn + "-k gevent --preload", web: true},
	{name: "uWSGI", script: "$uwsgi --master --processes 3 --max-requests 20 --http-socket $ADDRESS --module with_django", web: true},
	{name: "FastAPI", script: "$python -m uvicorn with_fastapi:app --host ${ADDRESS%:*} --port ${ADDRESS#*:} --workers 2", web: true},
	{name: "Celery", script: celery + "--concurrency 3"},
	{name: "Celery with eventlet", script: celery + "--concurrency 8 --pool eventlet"},
	{name: "Express", script: "$node with_express.cjs", web: true},
	{name: "Jest", script: "$node node_modules/.bin/jest counter", exits: true},
	{name: "esbuild", exits: true, script: `$esbuild with_bundle.mjs --bundle --minify --platform=node --format=esm --outfile=$COUNTER.mjs
		$node $COUNTER.mjs`},
}

// clientsRunInAppServers uses the application servers from Debian or from the LOCKSTEP_E2E_PYTHON environment.
func clientsRunInAppServers(t *testing.T, python, typescript installedClient) {
	t.Helper()
	dir := t.TempDir()
	variables := fmt.Sprintf("export PYTHONPATH=%q HOSTS=$PWD; python=%q uwsgi=%q node=%q esbuild=$PWD/esbuild\n", python.dir,
		cmp.Or(os.Getenv("LOCKSTEP_E2E_PYTHON"), "/usr/bin/python3"), uwsgiProgram(t), typescript.interpreter)
	clientScript(t, dir, `cp "$root"/e2e/testdata/hosts/* .; npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
		ln -s "$root"/client/typescript/node_modules/.bin/esbuild .; cp -R '`+typescript.dir+`'/node_modules/lockstep-client node_modules`)
	for _, h := range hosts {
		h.script = variables + h.script
		t.Run(h.name, func(t *testing.T) { h.count(t, dir) })
	}
	t.Run("the fixtures of the READMEs", func(t *testing.T) {
		pytest := "import pytest, lockstep.testing\n@pytest" + codeAfter(t, "../client/python/README.md", "```python\n@pytest")
		require.NoError(t, os.WriteFile(dir+"/test_readme.py", []byte(pytest), 0o600))
		require.NoError(t, os.WriteFile(dir+"/readme.test.js", []byte(codeAfter(t, "../client/typescript/README.md", "```js")), 0o600))
		clientScript(t, dir, variables+"$python -m pytest test_readme.py; timeout 120 $node node_modules/.bin/jest readme")
	})
}

func uwsgiProgram(t *testing.T) string {
	t.Helper()
	if python := os.Getenv("LOCKSTEP_E2E_PYTHON"); python != "" {
		return testenv.FindBinaryOrSkip(t, filepath.Join(filepath.Dir(python), "uwsgi"))
	}
	return testenv.FindBinaryOrSkip(t, "uwsgi_python3")
}

// codeAfter returns the rest of the code block that starts with begin.
func codeAfter(t *testing.T, page, begin string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	_, code, found := strings.Cut(string(text), begin)
	require.True(t, found, begin)
	code, _, _ = strings.Cut(code, "```")
	return code
}

// count kills the leader while the application is counting. Counting pauses two-thirds of the way
// through to wait for the kill.
func (h host) count(t *testing.T, dir string) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	counter, address := filepath.Join(t.TempDir(), "counter"), harness.FreeAddress(t)
	pause := fmt.Sprint(counter, "-pause-", hostTotal*2/3)
	require.NoError(t, errors.Join(os.WriteFile(counter, []byte("0000"), 0o600), os.WriteFile(pause, nil, 0o600)))
	env := []string{"LOCKSTEP_DATA=" + c.Data, "COUNTER=" + counter, "ADDRESS=" + address, "TOTAL=" + strconv.Itoa(hostTotal)}
	p := harness.Start(t, harness.Command{Path: "/bin/bash", Args: []string{"-euc", h.script}, Dir: dir, Env: env})
	defer func() {
		if t.Failed() {
			t.Log(p.Output())
		}
	}()
	failures := make([]error, hostCallers)
	var callers sync.WaitGroup
	if h.web {
		awaitListener(t, address)
		for i := range hostCallers {
			callers.Go(func() { failures[i] = getRepeatedly(fmt.Sprintf("http://%s/%d", address, i%2), hostTotal/hostCallers) })
		}
	}
	harness.Eventually(t, "a third of the count", func() bool { return readCounter(t, counter) >= hostTotal/3 })
	c.WaitLeader(t).Kill(t)
	require.NoError(t, os.Remove(pause))
	callers.Wait()
	require.NoError(t, errors.Join(failures...))
	harness.Eventually(t, "the whole count", func() bool { return readCounter(t, counter) == hostTotal })
	if h.exits {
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
