//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// httpCaller sends requests to a node. After OpenSession, they belong to that session.
type httpCaller struct {
	t                      *testing.T
	client                 *http.Client
	address, sessionHeader string
}

func newHTTPCaller(t *testing.T, c *harness.Cluster, n *harness.Node) *httpCaller {
	t.Helper()
	own, err := c.Credentials()
	require.NoError(t, err)
	return &httpCaller{t: t, address: n.Address, client: &http.Client{Transport: &http.Transport{TLSClientConfig: own.ClientTLS("http/1.1")}}}
}

// send returns the status and the body of the response, or the error.
func (h *httpCaller) send(verb, path, body string) string {
	request, err := http.NewRequestWithContext(h.t.Context(), verb, "https://"+h.address+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	if h.sessionHeader != "" {
		request.Header.Set("Lockstep-Session", h.sessionHeader)
	}
	response, err := h.client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if session := response.Header.Get("Lockstep-Session"); session != "" {
		h.sessionHeader = session
	}
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

func (h *httpCaller) mustPost(method, body string) {
	h.t.Helper()
	require.Regexp(h.t, "^200", h.send(http.MethodPost, "/lockstep.v1."+method, body))
}

// acquireInSession opens a session with a long TTL and requests the lock in it.
func (h *httpCaller) acquireInSession(secret, path string) {
	h.t.Helper()
	body, err := json.Marshal(map[string]any{"secret": []byte(secret), "ttlNs": 5 * time.Minute, "graceNs": time.Minute})
	require.NoError(h.t, err)
	h.mustPost("SessionService/OpenSession", string(body))
	h.mustPost("LockService/Acquire", `{"header":{"sequence":1},"owner":1,"mode":"MODE_EXCLUSIVE","waitNs":-1,"path":"`+path+`"}`)
}

// startPrometheus scrapes a cluster using the bundled rules, with the stuck lock alert shortened to
// fire after 12 seconds. The returned function runs a query and lists the namespaces in the result.
func startPrometheus(t *testing.T, program string, c *harness.Cluster) func(query string) []string {
	t.Helper()
	const shipped, quick = "> 600\n        for: 2m", "> 10\n        for: 2s"
	alerts, err := os.ReadFile("../packaging/prometheus/alerts.yaml")
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(alerts), shipped))
	dir, address := t.TempDir(), harness.FreeAddress(t)
	config := fmt.Sprintf("global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [alerts.yaml]\n"+
		"scrape_configs: [{job_name: lockstep, static_configs: [{targets: [%q, %q, %q], labels: {namespace: of-the-pod}}]}]\n",
		c.Nodes[0].AdminAddress, c.Nodes[1].AdminAddress, c.Nodes[2].AdminAddress)
	rules := strings.Replace(string(alerts), shipped, quick, 1)
	for name, text := range map[string]string{"config.yaml": config, "alerts.yaml": rules} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	harness.StartProcess(t, harness.Command{Path: program, Args: []string{
		"--config.file", filepath.Join(dir, "config.yaml"), "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address,
	}})
	return func(query string) []string {
		response, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(query))
		if err != nil {
			return []string{err.Error()}
		}
		defer response.Body.Close()
		var answer struct {
			Data struct {
				Result []struct{ Metric map[string]string }
			}
		}
		if json.NewDecoder(response.Body).Decode(&answer) != nil || response.StatusCode != http.StatusOK {
			return []string{response.Status}
		}
		found := map[string]bool{}
		for _, series := range answer.Data.Result {
			found[series.Metric["lock_namespace"]] = true
		}
		return slices.Sorted(maps.Keys(found))
	}
}

func TestPrometheusFiresForStuckLocks(t *testing.T) {
	t.Parallel()
	program := testenv.FindBinaryOrSkip(t, "prometheus")
	c := harness.StartCluster(t, harness.Options{EnableRedis: true})
	query, node := startPrometheus(t, program, c), c.Followers(c.WaitLeader(t))[0]
	web, redis := newHTTPCaller(t, c, node), dialRedis(t, node.RedisAddress, nil)

	// Start the healthy locks first, so that any false alert would fire first.
	web.mustPost("LeaseService/Acquire", `{"path":"/unwanted/a","untilReleased":true}`)
	for range 3 {
		c.StartCLI(t, "elect", "scheduler", "--", "sleep", "600")
		session, err := c.NewClient(t).NewSession(t.Context())
		require.NoError(t, err)
		go func() {
			for t.Context().Err() == nil {
				grant, err := session.Lock("/busy/a").Acquire(t.Context())
				time.Sleep(200 * time.Millisecond)
				if err == nil {
					_ = grant.Release(t.Context()) // a failure would fire the alert
				}
			}
		}()
	}
	harness.Eventually(t, "a standby", func() bool { return strings.Contains(newCLIRunner(t, c)(0, "waiters"), "/elections") })

	for i := range 2 {
		c.StartCLI(t, "lock", "/native/a", "--", "sleep", "600")
		go web.send(http.MethodPost, "/lockstep.v1.LeaseService/Acquire", `{"path":"/http-lease/a","ttlMs":600000,"waitMs":-1}`)
		newHTTPCaller(t, c, node).acquireInSession(fmt.Sprint("the secret of session ", i), "/http-session/a")
	}
	require.Regexp(t, "^200", web.send("LOCK", "/terraform/prod", `{"ID":"first"}`))
	require.Equal(t, "+OK", redis("SET job first NX PX 600000"))

	const firing = `ALERTS{alertname="LockstepLockStuck",alertstate="firing"}`
	stuck := []string{"/http-lease", "/http-session", "/native", "/redis", "/terraform"}
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Regexp(t, "^423", web.send("LOCK", "/terraform/prod", `{"ID":"second"}`))
		assert.Equal(t, "$-1", redis("SET job second NX PX 600000"))
		assert.Equal(t, stuck, query(firing))
	}, 90*time.Second, 500*time.Millisecond)
	assert.Contains(t, query("max_over_time(lockstep_oldest_wait_seconds[5m]) > 0"), "/busy")

	newCLIRunner(t, c)(0, "release /http-session/a --force --now")
	harness.Eventually(t, "the end of the alert", func() bool { return !slices.Contains(query(firing), "/http-session") })
	assert.Equal(t, stuck, query("max_over_time("+firing+"[5m])"))
}
