package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	chart = "../../packaging/helm/lockstep"
	// envDir is the environment variable that holds the control plane's working directory.
	envDir = "LOCKSTEP_E2E_KUBERNETES"
	// patience is the timeout for each script and polling loop.
	patience = 6 * time.Minute
)

// prelude is prepended to every script. It emulates `kubectl exec` and `kubectl logs`, which need a real kubelet.
// Helm and kubectl run at low priority so that they do not starve the nodes of CPU.
const prelude = `
pod_of() { kubectl get pod --selector "app.kubernetes.io/component=${1##*-}" --output 'jsonpath={.items[0].metadata.name}'; }
kubectl() {
  case $1 in
    exec) sh "$pods/$(pod_of "$2").exec" "${@:4}" ;;
    logs) cat "$pods/$(pod_of "$2").log" ;;
    *) nice kubectl --namespace "$HELM_NAMESPACE" "$@" ;;
  esac
}
helm() { nice helm "$@"; }
lockstep() { kubectl exec console -- lockstep "$@"; }
machine_of() { kubectl get pod "$1" --output 'jsonpath={.spec.nodeName}'; }
volume_of() { echo "$LOCKSTEP_E2E_KUBERNETES/volumes/$(kubectl get pvc "$1" --output 'jsonpath={.metadata.uid}')"; }
`

// release is a chart installation with dedicated machines and a namespace that enforces the "restricted" standard.
type release struct {
	t         *testing.T
	namespace string
	name      string // resource name prefix
	dir       string // where scripts run
	pods      string // pod log directory
	env       []string
}

func newRelease(t *testing.T, namespace string, machines int) *release {
	t.Helper()
	r := &release{t: t, namespace: namespace, name: "lockstep", dir: t.TempDir(), pods: filepath.Join(os.Getenv(envDir), "pods", namespace)}
	path, err := filepath.Abs(chart)
	require.NoError(t, err)
	r.env = append(os.Environ(), "HELM_NAMESPACE="+namespace, "chart="+path, "pods="+r.pods)
	objects := fmt.Sprintf(`apiVersion: v1
kind: Namespace
metadata:
  name: %s
  labels: {pod-security.kubernetes.io/enforce: restricted}
  annotations: {scheduler.alpha.kubernetes.io/node-selector: scenario=%[1]s}
`, namespace)
	for i := range machines {
		objects += fmt.Sprintf(`---
apiVersion: v1
kind: Node
metadata:
  name: %[2]s
  labels: {scenario: %[1]s, kubernetes.io/hostname: %[2]s, topology.kubernetes.io/zone: zone-%[3]d}
status:
  capacity: {cpu: 8, memory: 32Gi, pods: 50}
  conditions: [{type: Ready, status: "True"}]
`, namespace, fmt.Sprintf("%.20s-%d", namespace, i), i%3)
	}
	r.write("machines.yaml", objects)
	r.run("kubectl create --validate=false --filename machines.yaml")
	t.Cleanup(func() {
		if t.Failed() {
			state, _ := r.try("kubectl get pods; kubectl events --types Warning | tail -n 5; lockstep status")
			t.Logf("%s\nthe logs are in %s", state, r.pods)
		}
		r.run("kubectl annotate node --selector scenario=$HELM_NAMESPACE --overwrite off=")
	})
	return r
}

func (r *release) write(name, text string) {
	r.t.Helper()
	require.NoError(r.t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

// try runs a shell script, and returns its output.
func (r *release) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", prelude+script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = r.dir, r.env, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run is like try, but fails the test if the script fails.
func (r *release) run(script string) string {
	r.t.Helper()
	r.t.Log(time.Now().Format(time.TimeOnly), script)
	out, err := r.try(script)
	require.NoError(r.t, err, out)
	return out
}

// await repeats a script until it succeeds.
func (r *release) await(script string) {
	r.t.Helper()
	r.t.Log(time.Now().Format(time.TimeOnly), "until", script)
	for began := time.Now(); ; time.Sleep(3 * time.Second) {
		out, err := r.try(script)
		if err == nil {
			return
		}
		require.Less(r.t, time.Since(began), patience, out)
	}
}

// documented returns the code blocks in a section of docs/deploy/kubernetes.md.
func (r *release) documented(heading string) (blocks []string) {
	r.t.Helper()
	page, err := os.ReadFile("../../docs/deploy/kubernetes.md")
	require.NoError(r.t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile("(?s)```\\w+\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	require.NotEmpty(r.t, blocks, heading)
	return blocks
}

// install installs the chart, and starts a workload.
func (r *release) install(flags ...string) *workload {
	r.t.Helper()
	r.run("helm install lockstep $chart " + strings.Join(flags, " "))
	r.run("kubectl rollout status deployment/" + r.name + "-console; lockstep init --endpoints " + r.name + "-nodes:7411 --timeout 5m")
	r.run("kubectl rollout status statefulset/" + r.name + "; kubectl wait job --all --for condition=Complete --timeout 5m")
	return startWorkload(r)
}

func (r *release) upgrade(flags string) {
	r.t.Helper()
	r.run("helm upgrade lockstep $chart --reuse-values --wait --wait-for-jobs " + flags)
}

func (r *release) secret(name string) map[string][]byte {
	r.t.Helper()
	var secret struct{ Data map[string][]byte }
	require.NoError(r.t, json.Unmarshal([]byte(r.run("kubectl get secret --output json "+name)), &secret))
	return secret.Data
}

// stops returns how many times the lockstep container has exited, across all pods with this name.
func (r *release) stops(pod string) int {
	r.t.Helper()
	log, err := os.ReadFile(filepath.Join(r.pods, pod+".log"))
	require.NoError(r.t, err)
	return strings.Count(string(log), "lockstep has ended")
}

// requireStops checks how often each of the first three nodes has stopped.
func (r *release) requireStops(want int) {
	r.t.Helper()
	for i := range 3 {
		require.Equal(r.t, want, r.stops(fmt.Sprintf("%s-%d", r.name, i)), "node %d", i)
	}
}

// requireVoters waits until all members are up to date, and checks their number.
func (r *release) requireVoters(want int) {
	r.t.Helper()
	r.run("lockstep status --wait 3m --timeout 1m")
	members := r.run("lockstep members")
	require.Len(r.t, regexp.MustCompile(`:7411 +yes`).FindAllString(members, -1), want, members)
	require.Equal(r.t, want, strings.Count(members, ":7411"), members)
}
