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
	chartPath = "../../packaging/helm/lockstep"
	// envControlPlaneDir is the environment variable that holds the control plane's working directory.
	envControlPlaneDir = "LOCKSTEP_E2E_KUBERNETES"
	scriptTimeout      = 6 * time.Minute
)

// scriptPrelude is prepended to every script. It emulates `kubectl exec` and `kubectl logs`, which
// need a real kubelet. Helm and kubectl run at low priority so that they do not starve the nodes of
// CPU.
const scriptPrelude = `
pod_of() { kubectl get pod --selector "app.kubernetes.io/component=${1##*-}" --output 'jsonpath={.items[0].metadata.name}'; }
kubectl() {
  case $1 in
    exec) [[ $2 != -* ]] || shift; sh "$pods/$(pod_of "$2").exec" "${@:4}" ;;
    logs) cat "$pods/$(pod_of "$2").log" ;;
    *) nice kubectl --namespace "$HELM_NAMESPACE" "$@" ;;
  esac
}
helm() { nice helm "$@"; }
lockstep() { kubectl exec console -- lockstep "$@"; }
machine_of() { kubectl get pod "$1" --output 'jsonpath={.spec.nodeName}'; }
volume_of() { echo "$LOCKSTEP_E2E_KUBERNETES/volumes/$(kubectl get pvc "$1" --output 'jsonpath={.metadata.uid}')"; }
`

// helmRelease is a chart installation with dedicated machines and a namespace that enforces the
// "restricted" standard.
type helmRelease struct {
	t         *testing.T
	namespace string
	name      string // resource name prefix
	workDir   string
	podLogDir string
	env       []string
}

func newRelease(t *testing.T, namespace string, machines int) *helmRelease {
	t.Helper()
	r := &helmRelease{
		t: t, namespace: namespace, name: "lockstep",
		workDir: t.TempDir(), podLogDir: filepath.Join(os.Getenv(envControlPlaneDir), "pods", namespace),
	}
	path, err := filepath.Abs(chartPath)
	require.NoError(t, err)
	r.env = append(os.Environ(), "HELM_NAMESPACE="+namespace, "chart="+path, "pods="+r.podLogDir)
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
	r.writeFile("machines.yaml", objects)
	r.mustRun("kubectl create --validate=false --filename machines.yaml")
	t.Cleanup(func() {
		if t.Failed() {
			state, _ := r.runScript("kubectl get pods; kubectl events --types Warning | tail -n 5; lockstep status")
			t.Logf("%s\nthe logs are in %s", state, r.podLogDir)
		}
		r.mustRun("kubectl annotate node --selector scenario=$HELM_NAMESPACE --overwrite off=")
	})
	return r
}

func (r *helmRelease) writeFile(name, text string) {
	r.t.Helper()
	require.NoError(r.t, os.WriteFile(filepath.Join(r.workDir, name), []byte(text), 0o600))
}

func (r *helmRelease) runScript(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", scriptPrelude+script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = r.workDir, r.env, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// mustRun is like runScript, but fails the test if the script fails.
func (r *helmRelease) mustRun(script string) string {
	r.t.Helper()
	r.t.Log(time.Now().Format(time.TimeOnly), script)
	out, err := r.runScript(script)
	require.NoError(r.t, err, out)
	return out
}

func (r *helmRelease) retryUntilSuccess(script string) {
	r.t.Helper()
	r.t.Log(time.Now().Format(time.TimeOnly), "until", script)
	for began := time.Now(); ; time.Sleep(3 * time.Second) {
		out, err := r.runScript(script)
		if err == nil {
			return
		}
		require.Less(r.t, time.Since(began), scriptTimeout, out)
	}
}

// docCodeBlocks returns the code blocks in a section of docs/deploy/kubernetes.md.
func (r *helmRelease) docCodeBlocks(heading string) (blocks []string) {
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

func (r *helmRelease) install(flags ...string) *lockWorkload {
	r.t.Helper()
	r.mustRun("helm install lockstep $chart " + strings.Join(flags, " "))
	r.mustRun("kubectl rollout status deployment/" + r.name + "-console; lockstep init --endpoints " + r.name + "-nodes:7411 --timeout 5m")
	r.mustRun("kubectl rollout status statefulset/" + r.name + "; kubectl wait job --all --for condition=Complete --timeout 5m")
	return startWorkload(r)
}

func (r *helmRelease) upgrade(flags string) {
	r.t.Helper()
	r.mustRun("helm upgrade lockstep $chart --reuse-values --wait --wait-for-jobs " + flags)
}

func (r *helmRelease) readSecret(name string) map[string][]byte {
	r.t.Helper()
	var secret struct{ Data map[string][]byte }
	require.NoError(r.t, json.Unmarshal([]byte(r.mustRun("kubectl get secret --output json "+name)), &secret))
	return secret.Data
}

// containerExitCount returns how many times the lockstep container has exited, across all pods with this name.
func (r *helmRelease) containerExitCount(pod string) int {
	r.t.Helper()
	log, err := os.ReadFile(filepath.Join(r.podLogDir, pod+".log"))
	require.NoError(r.t, err)
	return strings.Count(string(log), "lockstep has ended")
}

// requireExitCount checks how often each of the first three nodes has stopped.
func (r *helmRelease) requireExitCount(want int) {
	r.t.Helper()
	for i := range 3 {
		require.Equal(r.t, want, r.containerExitCount(fmt.Sprintf("%s-%d", r.name, i)), "node %d", i)
	}
}

// requireVoters waits until all members are up to date, and checks their number.
func (r *helmRelease) requireVoters(want int) {
	r.t.Helper()
	r.mustRun("lockstep status --wait 3m --timeout 1m")
	members := r.mustRun("lockstep members")
	require.Len(r.t, regexp.MustCompile(`:7411 +yes`).FindAllString(members, -1), want, members)
	require.Equal(r.t, want, strings.Count(members, ":7411"), members)
}
