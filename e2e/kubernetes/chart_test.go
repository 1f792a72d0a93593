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

func TestChart(t *testing.T) {
	if os.Getenv(envDir) == "" {
		t.Skip("needs make kubernetes")
	}
	for _, scenario := range []struct {
		name     string
		machines int
		run      func(*testing.T, *release)
	}{
		{"install", 3, install},
		{"upgrade-with-a-pod-down", 3, upgradeWithPodDown},
		{"drain", 4, drain},
		{"lost-volume", 3, loseVolume},
		{"restore", 3, loseAllVolumes},
		{"recover", 3, loseTwoVolumes},
		{"grow-and-shrink", 5, growAndShrink},
		{"renewal", 3, renew},
		{"own-certificates-and-names-that-are-as-long-as-kubernetes-takes", 1, unusualValues},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			scenario.run(t, newRelease(t, scenario.name, scenario.machines))
		})
	}
}

func install(t *testing.T, r *release) {
	output := r.run(r.documented("Install")[0])
	assert.Contains(t, output, "-- lockstep init", "the chart's notes")
	assert.Contains(t, output, "Succeeded")
	assert.Contains(t, r.run("lockstep history /helm-test"), "released")
	w := startWorkload(r)

	clients := r.documented("Connect applications")
	r.write("values.yaml", clients[0])
	r.run("lockstep acl allow operator / admin; lockstep acl allow thief /loot admin; lockstep acl revoke thief")
	r.run(clients[1])
	r.run("kubectl rollout status statefulset/lockstep")
	r.requireStops(1)
	assert.Contains(t, r.run("lockstep acl"), "thief")

	password := string(r.secret("shop-lockstep")["password"])
	shop := r.secret("lockstep-client-shop")
	r.write("shop.pem", string(shop["tls.crt"])+string(shop["tls.key"]))
	host := "lockstep." + r.namespace + ".svc.cluster.local"
	curl := "curl -sS --cacert ca.crt -w %{http_code} -o /dev/null https://" + host + ":7411/lockstep.v1.LeaseService/Acquire "
	assert.Equal(t, "200", r.run(curl+`-d '{"path": "/shop/1"}' --cert shop.pem`))
	assert.Equal(t, "200", r.run(curl+`-d '{"path": "/shop/2"}' --user shop:`+password))
	assert.Equal(t, "403", r.run(curl+`-d '{"path": "/other"}' --cert shop.pem`))

	// No ingress controller is running, so send a request to the Ingress backend directly.
	ui := r.documented("Expose the web UI")
	r.run(ui[0])
	assert.Equal(t, map[string][]byte{"ca.crt": shop["ca.crt"]}, r.secret("lockstep-backend-ca"))
	r.write("ingress.yaml", ui[1])
	r.upgrade("--values ingress.yaml")
	assert.Equal(t, "lockstep:tls", r.run("kubectl get ingress lockstep --output 'jsonpath={..service.name}:{..service.port.name}'"))
	assert.Equal(t, "401", r.run(curl+`-d '{"path": "/shop/3"}'`))

	redis, err := dial(host+":6379", shop["ca.crt"])
	require.NoError(t, err)
	defer redis.Close()
	fmt.Fprintf(redis, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(password), password)
	response, err := bufio.NewReader(redis).ReadString('\n')
	require.NoError(t, err)
	assert.Equal(t, "+OK\r\n", response)
	w.requireNothingLost()
}

// This also bumps the chart version, which must not modify any immutable field (helm/charts#7803).
func upgradeWithPodDown(t *testing.T, r *release) {
	w := r.install()
	r.run("helm package $chart --version 9.0.0 --app-version 9.0.0")
	r.run("lockstep members transfer lockstep-0")
	machine := r.run("machine_of lockstep-0")
	r.run("kubectl annotate node " + machine + " off=; kubectl wait pod/lockstep-0 --for condition=Ready=false")
	r.run("chart=lockstep-9.0.0.tgz; " + r.documented("Upgrade")[0])
	r.await("grep preStop $pods/lockstep-2.log")
	time.Sleep(40 * time.Second) // longer than the usual grace period
	require.Zero(t, r.stops("lockstep-1")+r.stops("lockstep-2"), "the rollout has stopped a second node")

	r.run("kubectl annotate node " + machine + " off-")
	r.run("kubectl rollout status statefulset/lockstep")
	r.run("kubectl wait pod/lockstep-{0,1,2} --for 'jsonpath={.spec.containers[0].image}=lockstep:9.0.0'")
	r.requireVoters(3)
	w.requireNothingLost()
}

// An evicted pod must be able to rejoin from a different machine and IP address (bitnami/charts#16069).
func drain(t *testing.T, r *release) {
	r.run("kubectl cordon drain-3")
	w := r.install()
	r.run("lockstep members transfer lockstep-0")
	r.run("kubectl drain $(machine_of lockstep-0)")
	r.await("kubectl get pod lockstep-0 --output yaml | grep anti-affinity")

	out, err := r.try("kubectl drain $(machine_of lockstep-1) --timeout 10s")
	require.Error(t, err, out)
	assert.Contains(t, out, "disruption budget")
	assert.Zero(t, r.stops("lockstep-1"))

	r.run("kubectl uncordon drain-3; kubectl wait pod/lockstep-0 --for condition=Ready --timeout 3m")
	assert.Equal(t, "drain-3", r.run("machine_of lockstep-0"))
	r.requireVoters(3)
	w.requireNothingLost()
}

func loseVolume(_ *testing.T, r *release) {
	w := r.install()
	r.run("lockstep members transfer lockstep-2")
	r.run(r.documented("Replace a lost volume")[0])
	r.requireVoters(3)

	// The membership Job, which runs on every upgrade, also adds a wiped node back.
	r.destroy("lockstep-1")
	r.await("{ lockstep status || true; } | grep 'members replace lockstep-1'")
	r.upgrade("")
	r.requireVoters(3)
	w.requireNothingLost()
}

// destroy powers off the machines running the given pods, then restarts the pods with empty data volumes.
func (r *release) destroy(pods string) {
	r.t.Helper()
	r.run(`lost=(` + pods + `); machines=$(for pod in "${lost[@]}"; do machine_of $pod; echo; done)
		kubectl annotate node $machines off=
		kubectl wait pod "${lost[@]}" --for condition=Ready=false
		kubectl delete --wait=false "${lost[@]/#/pvc/data-}" "${lost[@]/#/pod/}"
		kubectl annotate node $machines off-`)
}

// Hooks must not block an upgrade while the cluster is down (bitnami/charts#31971).
func loseAllVolumes(t *testing.T, r *release) {
	w := r.install("--set config.backup.every=5s")
	w.requireNothingLost()
	r.run("lockstep lock /persistent --persistent -- lockstep fail || [ $? = 64 ]")
	r.run(`kubectl create --filename - <<< '{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: offsite},
		spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}'`)
	r.await(`$LOCKSTEP_E2E_BIN/lockstepd backup inspect $(volume_of backups-lockstep-1) | grep /persistent`)
	r.run("cp $(volume_of backups-lockstep-1)/*.backup $(volume_of offsite)")
	epoch := w.holder.Home().Epoch()

	r.destroy("lockstep-{0,1,2}")
	r.await("{ lockstep status || true; } | grep 'has an empty data directory'")
	require.Eventually(t, func() bool { return !w.grant.Held() }, time.Minute, time.Second)
	steps := r.documented("Restore from a backup")
	r.run(steps[0])
	r.run("kubectl delete pvc backups-lockstep-{0,1,2}")
	assert.Contains(t, r.run("claim=offsite; "+steps[1]), "Restored cluster lockstep")
	r.requireVoters(3)
	w.requireContinues()
	assert.Greater(t, w.holder.Home().Epoch(), epoch)
	r.run("lockstep lock /persistent --try -- lockstep fail || [ $? = 75 ]")
}

func loseTwoVolumes(t *testing.T, r *release) {
	w := r.install()
	w.requireNothingLost()
	r.requireVoters(3)
	r.destroy("lockstep-{0,2}")
	assert.Contains(t, r.run(r.documented("Recover from quorum loss")[0]), "was recovered in epoch")
	r.requireVoters(3)
	w.requireContinues()
}

func growAndShrink(_ *testing.T, r *release) {
	w := r.install()
	for range 2 { // in the second round, the new pods reuse the removed members' volumes
		r.run(r.documented("Scale the cluster")[0])
		r.requireVoters(5)
		r.run("lockstep members transfer lockstep-4")
		r.upgrade("--set replicas=3")
		r.run("kubectl wait --for delete pod/lockstep-{3,4} --timeout 1m")
		r.requireVoters(3)
	}
	r.requireStops(0)
	w.requireNothingLost()
}

func renew(t *testing.T, r *release) {
	w := r.install()
	old := r.secret("lockstep-nodes")
	r.upgrade("")
	require.Equal(t, old, r.secret("lockstep-nodes"), "other upgrades keep the certificates (bitnami/charts#9785)")

	r.run(r.documented("Manage certificates")[0])
	renewed := r.secret("lockstep-nodes")
	require.NotEqual(t, old["tls.key"], renewed["tls.key"])
	leaf, _ := pem.Decode(renewed["tls.crt"])
	for i := range 3 {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			conn, err := dial(fmt.Sprintf("lockstep-%d.lockstep-nodes.%s.svc.cluster.local:7411", i, r.namespace), old["ca.crt"])
			require.NoError(t, err)
			defer conn.Close()
			assert.True(t, bytes.Equal(leaf.Bytes, conn.ConnectionState().PeerCertificates[0].Raw), "the old certificate is in use")
		}, time.Minute, time.Second)
	}
	r.run("helm test lockstep")
	r.requireStops(0)
	w.requireNothingLost()

	// Uninstalling keeps the CA, and the preStop hooks must not deadlock when all pods stop together.
	r.run("helm uninstall lockstep; kubectl wait --for delete pod/lockstep-{0,1,2} --timeout 1m")
	r.run("helm install lockstep $chart --wait")
	w.requireContinues()
}

// ownCertificates creates Secrets in cert-manager's layout: ca.crt is the root CA, and tls.crt includes the intermediate.
const ownCertificates = `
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

// unusualValues covers cases that broke other charts: long names (bitnami/charts#27549,
// hashicorp/consul-k8s#798) and scaling from three nodes to one (bitnami/charts#31527).
func unusualValues(t *testing.T, r *release) {
	r.name = strings.Repeat("n", 46)
	r.run("name=" + r.name + ownCertificates)
	r.write("values.yaml", fmt.Sprintf(`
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
	r.run("kubectl create secret generic admin --from-literal token=0123456789abcdef0123456789abcdef")
	w := r.install("--values values.yaml --set config.admin.token=/etc/admin/token")
	const kinds = "all,configmap,networkpolicy,poddisruptionbudget,serviceaccount"
	assert.Empty(t, r.run("kubectl get "+kinds+" --selector 'app.kubernetes.io/instance=lockstep,team!=locks' --output name"))
	r.upgrade("--set replicas=1")
	r.requireVoters(1)
	w.requireNothingLost()

	r.run("helm uninstall lockstep; kubectl wait --for delete pod/" + r.name + "-0 --timeout 1m")
	r.run("helm install lockstep $chart --values values.yaml --set replicas=1 --wait")
	w.requireContinues()
}

// dial connects like a generic TLS client, which verifies the certificate against the host name in address.
func dial(address string, ca []byte) (*tls.Conn, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", address, &tls.Config{RootCAs: roots})
}
