package kubernetes

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHelmChartScenarios(t *testing.T) {
	if os.Getenv(envControlPlaneDir) == "" {
		t.Skip("needs make kubernetes")
	}
	for _, scenario := range []struct {
		name     string
		machines int
		run      func(*testing.T, *helmRelease)
	}{
		{"install", 3, testInstall},
		{"upgrade-with-a-pod-down", 3, testUpgradeWithPodDown},
		{"drain", 4, testMachineDrain},
		{"lost-volume", 3, testReplaceLostVolume},
		{"restore", 3, testRestoreAfterLosingAllVolumes},
		{"recover", 3, testRecoverAfterLosingTwoVolumes},
		{"grow-and-shrink", 5, testScaleUpAndDown},
		{"renewal", 3, testCertificateRenewal},
		{"own-certificates-and-names-that-are-as-long-as-kubernetes-takes", 1, testUnusualHelmValues},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			scenario.run(t, newRelease(t, scenario.name, scenario.machines))
		})
	}
}

func testInstall(t *testing.T, r *helmRelease) {
	output := r.mustRun(r.docCodeBlocks("Install")[0])
	assert.Contains(t, output, "-- lockstep init", "the chart's notes")
	assert.Contains(t, output, "Succeeded")
	assert.Contains(t, r.mustRun("lockstep history /helm-test"), "released")
	w := startWorkload(r)

	clients := r.docCodeBlocks("Connect applications")
	r.writeFile("values.yaml", clients[0])
	r.mustRun("lockstep acl allow operator / admin; lockstep acl allow thief /loot admin; lockstep acl revoke thief")
	r.mustRun(clients[1])
	r.mustRun("kubectl rollout status statefulset/lockstep")
	r.requireExitCount(1)
	assert.Contains(t, r.mustRun("lockstep acl"), "thief")

	password := string(r.readSecret("shop-lockstep")["password"])
	shop := r.readSecret("lockstep-client-shop")
	r.writeFile("shop.pem", string(shop["tls.crt"])+string(shop["tls.key"]))
	host := "lockstep." + r.namespace + ".svc.cluster.local"
	curl := "curl -sS --cacert ca.crt -w %{http_code} -o /dev/null https://" + host + ":7411/lockstep.v1.LeaseService/Acquire "
	assert.Equal(t, "200", r.mustRun(curl+`-d '{"path": "/shop/1"}' --cert shop.pem`))
	assert.Equal(t, "200", r.mustRun(curl+`-d '{"path": "/shop/2"}' --user shop:`+password))
	assert.Equal(t, "403", r.mustRun(curl+`-d '{"path": "/other"}' --cert shop.pem`))

	requireReplicationAnnotations(r)
	requireConsoleServesWebUI(r)
	assert.Contains(t, r.mustRun(r.docCodeBlocks("Download a backup")[0]), w.heldGrant.Path())

	// No ingress controller is running, so send a request to the Ingress backend directly.
	ui := r.docCodeBlocks("Expose the web UI with an Ingress")
	r.mustRun(ui[0])
	assert.Equal(t, map[string][]byte{"ca.crt": shop["ca.crt"]}, r.readSecret("lockstep-backend-ca"))
	r.writeFile("ingress.yaml", ui[1])
	r.upgrade("--values ingress.yaml")
	assert.Equal(t, "lockstep:tls", r.mustRun("kubectl get ingress lockstep --output 'jsonpath={..service.name}:{..service.port.name}'"))
	assert.Equal(t, "401", r.mustRun(curl+`-d '{"path": "/shop/3"}'`))

	redis, err := dialTLS(host+":6379", shop["ca.crt"])
	require.NoError(t, err)
	defer redis.Close()
	fmt.Fprintf(redis, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(password), password)
	response, err := bufio.NewReader(redis).ReadString('\n')
	require.NoError(t, err)
	assert.Equal(t, "+OK\r\n", response)
	w.requireLockNeverLost()
}

// No replicator is running, so check which objects it would copy.
func requireReplicationAnnotations(r *helmRelease) {
	r.t.Helper()
	before := r.readSecret("lockstep-client-shop")
	steps := r.docCodeBlocks("Replicate credentials to application namespaces")
	r.writeFile("replication.yaml", steps[0])
	r.mustRun(steps[1])
	const listAnnotated = `kubectl get configmap,secret --output 'jsonpath={.items[?(` +
		`@.metadata.annotations.reflector\.v1\.k8s\.emberstack\.com/reflection-allowed-namespaces=="shop")].metadata.name}'`
	require.Equal(r.t, "lockstep-client lockstep-client-shop", r.mustRun(listAnnotated))
	r.mustRun(steps[2])
	require.Equal(r.t, "lockstep-client", r.mustRun(listAnnotated))
	require.Equal(r.t, before, r.readSecret("lockstep-client-shop"), "annotations must not renew the certificate")
}

// `kubectl port-forward` needs a real kubelet, so connect from the pod's network namespace, as the kubelet would.
func requireConsoleServesWebUI(r *helmRelease) {
	r.t.Helper()
	r.mustRun(r.docCodeBlocks("Open the web UI")[0] + " > ui.log 2>&1 &")
	r.retryUntilSuccess("grep http://127.0.0.1:7409/ ui.log")
	r.mustRun(`nsenter --net $(grep -o -e '--target=[0-9]*' $pods/$(pod_of console).exec) curl -fsS http://127.0.0.1:7409/`)
}

// This also bumps the chart version, which must not modify any immutable field (helm/charts#7803).
func testUpgradeWithPodDown(t *testing.T, r *helmRelease) {
	w := r.install()
	r.mustRun("helm package $chart --version 9.0.0 --app-version 9.0.0")
	r.mustRun("lockstep members transfer lockstep-0")
	machine := r.mustRun("machine_of lockstep-0")
	r.mustRun("kubectl annotate node " + machine + " off=; kubectl wait pod/lockstep-0 --for condition=Ready=false")
	r.mustRun("chart=lockstep-9.0.0.tgz; " + r.docCodeBlocks("Upgrade")[0])
	r.retryUntilSuccess("grep preStop $pods/lockstep-2.log")
	time.Sleep(40 * time.Second) // longer than the usual grace period
	require.Zero(t, r.containerExitCount("lockstep-1")+r.containerExitCount("lockstep-2"), "the rollout has stopped a second node")

	r.mustRun("kubectl annotate node " + machine + " off-")
	r.mustRun("kubectl rollout status statefulset/lockstep")
	r.mustRun("kubectl wait pod/lockstep-{0,1,2} --for 'jsonpath={.spec.containers[0].image}=lockstep:9.0.0'")
	r.requireVoters(3)
	w.requireLockNeverLost()
}

// An evicted pod must be able to rejoin from a different machine and IP address (bitnami/charts#16069).
func testMachineDrain(t *testing.T, r *helmRelease) {
	r.mustRun("kubectl cordon drain-3")
	w := r.install()
	r.mustRun("lockstep members transfer lockstep-0")
	r.mustRun("kubectl drain $(machine_of lockstep-0)")
	r.retryUntilSuccess("kubectl get pod lockstep-0 --output yaml | grep anti-affinity")

	out, err := r.runScript("kubectl drain $(machine_of lockstep-1) --timeout 10s")
	require.Error(t, err, out)
	assert.Contains(t, out, "disruption budget")
	assert.Zero(t, r.containerExitCount("lockstep-1"))

	r.mustRun("kubectl uncordon drain-3; kubectl wait pod/lockstep-0 --for condition=Ready --timeout 3m")
	assert.Equal(t, "drain-3", r.mustRun("machine_of lockstep-0"))
	r.requireVoters(3)
	w.requireLockNeverLost()
}

func testReplaceLostVolume(_ *testing.T, r *helmRelease) {
	w := r.install()
	r.mustRun("lockstep members transfer lockstep-2")
	r.mustRun(r.docCodeBlocks("Replace a lost volume")[0])
	r.requireVoters(3)

	// The membership Job, which runs on every upgrade, also adds a wiped node back.
	r.wipePods("lockstep-1")
	r.retryUntilSuccess("{ lockstep status || true; } | grep 'members replace lockstep-1'")
	r.upgrade("")
	r.requireVoters(3)
	w.requireLockNeverLost()
}

// wipePods powers off the machines running the given pods, then restarts the pods with empty data volumes.
func (r *helmRelease) wipePods(pods string) {
	r.t.Helper()
	r.mustRun(`lost=(` + pods + `); machines=$(for pod in "${lost[@]}"; do machine_of $pod; echo; done)
		kubectl annotate node $machines off=
		kubectl wait pod "${lost[@]}" --for condition=Ready=false
		kubectl delete --wait=false "${lost[@]/#/pvc/data-}" "${lost[@]/#/pod/}"
		kubectl annotate node $machines off-`)
}

// Hooks must not block an upgrade while the cluster is down (bitnami/charts#31971).
func testRestoreAfterLosingAllVolumes(t *testing.T, r *helmRelease) {
	w := r.install("--set config.backup.every=5s")
	w.requireLockNeverLost()
	r.mustRun("lockstep lock /persistent --persistent -- lockstep fail || [ $? = 64 ]")
	r.mustRun(`kubectl create --filename - <<< '{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: offsite},
		spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}'`)
	r.retryUntilSuccess(`$LOCKSTEP_E2E_BIN/lockstepd backup inspect $(volume_of backups-lockstep-1) | grep /persistent`)
	r.mustRun("cp $(volume_of backups-lockstep-1)/*.backup $(volume_of offsite)")
	epoch := w.holderClient.Home().Epoch()

	r.wipePods("lockstep-{0,1,2}")
	r.retryUntilSuccess("{ lockstep status || true; } | grep 'has an empty data directory'")
	require.Eventually(t, func() bool { return !w.heldGrant.Held() }, time.Minute, time.Second)
	steps := r.docCodeBlocks("Restore from a backup")
	r.mustRun(steps[0])
	r.mustRun("kubectl delete pvc backups-lockstep-{0,1,2}")
	assert.Contains(t, r.mustRun("claim=offsite; "+steps[1]), "Restored cluster lockstep")
	r.requireVoters(3)
	w.requireResumesAfterOutage()
	assert.Greater(t, w.holderClient.Home().Epoch(), epoch)
	r.mustRun("lockstep lock /persistent --try -- lockstep fail || [ $? = 75 ]")
}

func testRecoverAfterLosingTwoVolumes(t *testing.T, r *helmRelease) {
	w := r.install()
	w.requireLockNeverLost()
	r.requireVoters(3)
	r.wipePods("lockstep-{0,2}")
	assert.Contains(t, r.mustRun(r.docCodeBlocks("Recover from quorum loss")[0]), "was recovered in epoch")
	r.requireVoters(3)
	w.requireResumesAfterOutage()
}

func testScaleUpAndDown(_ *testing.T, r *helmRelease) {
	w := r.install()
	for range 2 { // in the second round, the new pods reuse the removed members' volumes
		r.mustRun(r.docCodeBlocks("Scale the cluster")[0])
		r.requireVoters(5)
		r.mustRun("lockstep members transfer lockstep-4")
		r.upgrade("--set replicas=3")
		r.mustRun("kubectl wait --for delete pod/lockstep-{3,4} --timeout 1m")
		r.requireVoters(3)
	}
	r.requireExitCount(0)
	w.requireLockNeverLost()
}

func testCertificateRenewal(t *testing.T, r *helmRelease) {
	w := r.install()
	old := r.readSecret("lockstep-nodes")
	r.upgrade("")
	require.Equal(t, old, r.readSecret("lockstep-nodes"), "other upgrades keep the certificates (bitnami/charts#9785)")

	r.mustRun(r.docCodeBlocks("Manage certificates")[0])
	renewed := r.readSecret("lockstep-nodes")
	require.NotEqual(t, old["tls.key"], renewed["tls.key"])
	leaf, _ := pem.Decode(renewed["tls.crt"])
	for i := range 3 {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			conn, err := dialTLS(fmt.Sprintf("lockstep-%d.lockstep-nodes.%s.svc.cluster.local:7411", i, r.namespace), old["ca.crt"])
			require.NoError(t, err)
			defer conn.Close()
			assert.True(t, bytes.Equal(leaf.Bytes, conn.ConnectionState().PeerCertificates[0].Raw), "the old certificate is in use")
		}, time.Minute, time.Second)
	}
	r.mustRun("helm test lockstep")
	r.requireExitCount(0)
	w.requireLockNeverLost()

	// Uninstalling keeps the CA, and the preStop hooks must not deadlock when all pods stop together.
	r.mustRun("helm uninstall lockstep; kubectl wait --for delete pod/lockstep-{0,1,2} --timeout 1m")
	r.mustRun("helm install lockstep $chart --wait")
	w.requireResumesAfterOutage()
}

// externalCertsScript creates Secrets in cert-manager's layout: ca.crt is the root CA, and tls.crt
// includes the intermediate.
const externalCertsScript = `
issue() { openssl req -x509 -config /dev/null -newkey ec:curve -nodes -days 90 -subj /CN=$1 -keyout $1.key -out $1.crt "${@:2}"; }
openssl ecparam -name prime256v1 -out curve
authority='-addext basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign'
issue root $authority
issue issuer $authority -CA root.crt -CAkey root.key
issue operator -CA issuer.crt -CAkey issuer.key -addext extendedKeyUsage=clientAuth
issue nodes -CA issuer.crt -CAkey issuer.key -addext extendedKeyUsage=clientAuth,serverAuth \
  -addext "subjectAltName=DNS:*.$name-nodes.$HELM_NAMESPACE.svc.example.test,DNS:locks.example.test"
for role in operator nodes; do
  cat issuer.crt >> $role.crt
  kubectl create secret generic $name-$role --from-file ca.crt=root.crt,tls.crt=$role.crt,tls.key=$role.key
done`

// testUnusualHelmValues covers cases that broke other charts: long names (bitnami/charts#27549,
// hashicorp/consul-k8s#798) and scaling from three nodes to one (bitnami/charts#31527).
func testUnusualHelmValues(t *testing.T, r *helmRelease) {
	r.name = strings.Repeat("n", 46)
	r.mustRun("name=" + r.name + externalCertsScript)
	r.writeFile("values.yaml", fmt.Sprintf(`
fullnameOverride: %s
clusterDomain: example.test
userID: 1000680000
onePerMachine: false
tls: {source: secret, secrets: {nodes: %[1]s-nodes, operator: %[1]s-operator}}
storage: {data: {class: fast}}
config: {tls: {server-name: locks.example.test, clients: ["cn:*"]}, raft: {snapshot-threshold: 1000000}}
networkPolicy: {enabled: true, monitoring: [{namespaceSelector: {}}]}
monitoring: {dashboard: true, labels: {team: locks}}
nameOverride: mutex
commonLabels: {team: locks}
podLabels: {team: locks}
imagePullSecrets: [{name: registry}]
serviceAccount: {name: locks, annotations: {example.com/role: backups}}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: scenario, operator: Exists}]}]}
extraVolumes: [{name: admin, projected: {defaultMode: 0440, sources: [{secret: {name: admin}}]}}]
extraVolumeMounts: [{name: admin, mountPath: /etc/admin}]
`, r.name))
	r.mustRun("kubectl create secret generic admin --from-literal token=0123456789abcdef0123456789abcdef")
	w := r.install("--values values.yaml --set config.admin.token=/etc/admin/token")
	const kinds = "all,configmap,networkpolicy,poddisruptionbudget,serviceaccount"
	assert.Empty(t, r.mustRun("kubectl get "+kinds+" --selector 'app.kubernetes.io/instance=lockstep,team!=locks' --output name"))
	r.upgrade("--set replicas=1")
	r.requireVoters(1)
	w.requireLockNeverLost()

	r.mustRun("helm uninstall lockstep; kubectl wait --for delete pod/" + r.name + "-0 --timeout 1m")
	r.mustRun("helm install lockstep $chart --values values.yaml --set replicas=1 --wait")
	w.requireResumesAfterOutage()
}

// dialTLS connects like a generic TLS client, which verifies the certificate against the host name in address.
func dialTLS(address string, ca []byte) (*tls.Conn, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", address, &tls.Config{RootCAs: roots})
}
