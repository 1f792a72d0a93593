package kubernetes

import (
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/client/admin"
	"lockstep/internal/testenv"
)

func TestHelmValuesRenderOrFail(t *testing.T) {
	helm := testenv.FindBinaryOrSkip(t, "helm")
	const ingress = "ingress.enabled=true,ingress.host=locks.example.com"
	const annotatedShop = "clients={shop},clientAnnotations.secrets.shop.copy-to=shop"
	const antiAffinity = "affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution"
	const rule = "permissions.rules[0].principal=a,permissions.rules[0].path=/,permissions.rules[0].permissions="
	for _, c := range []struct {
		set        string
		accepted   bool
		wantOutput string
	}{
		{"tls.source=cert-manager", true, "selfSigned: {}"},
		{"tls.source=cert-manager,tls.issuerRef.name=ours", false, "set config.tls.clients"},
		{"tls.source=secret,tls.secrets.nodes=a,tls.secrets.operator=b", false, "set config.tls.clients"},
		{"tls.source=generated", true, "- cn:*"},
		{"tls.source=cert-manager,tls.issuerRef.name=ours,config.tls.clients={cn:operator}", true, `issuerRef: {"name":"ours"}`},
		{"monitoring.serviceMonitor=true", true, "honorLabels: true"},
		{"monitoring.prometheusRule=true", true, "alert: LockstepNoLeader"},
		{"replicas=5", true, "minAvailable: 3"},
		{"userID=null", true, "runAsNonRoot: true\n        fsGroupChangePolicy"},
		{"replicas=2", false, "replicas"},
		{"replicaCount=5", false, "replicaCount"},
		{"image.tag=latest", false, "tag"},
		{"tls.source=secret,config.tls.clients={cn:operator}", false, "is required when tls.source=secret"},
		{"config.data=/tmp", false, "config.data is managed by the chart"},
		{"config.admin.listen=:80", false, "config.admin.listen is managed by the chart"},
		{"restore.claim=backups", false, "requires stopped=true"},
		{"stopped=true,restore.survivor=1", false, "survivor"},
		{"fullnameOverride=" + strings.Repeat("n", 47), false, "at most 46"},
		{"nameOverride=mutex", true, "serviceName: lockstep-mutex-nodes"},
		{"imagePullSecrets[0].name=registry", true, `imagePullSecrets: [{"name":"registry"}]`},
		{"serviceAccount.create=false", true, `serviceAccountName: "default"`},
		{"serviceAccount.name=ours", true, `serviceAccountName: "ours"`},
		{antiAffinity + "[0].topologyKey=rack", true, `[{"topologyKey":"rack"},{"labelSelector"`},
		{"extraContainers[0].name=upload", true, "\n        - name: upload\n      volumes:"},
		{"extraInitContainers[0].name=tune", true, "\n      initContainers:\n        - name: tune"},
		{`commonLabels.app\.kubernetes\.io/name=other`, false, "app.kubernetes.io/name"},
		{"config.audit.keep=30d,config.audit.size=2GiB,config.admin.pprof=true,config.backup.keep=3", true, "keep: 30d"},
		{"config.bakup.every=1h", false, "bakup"},
		{"config.backup.evry=1h", false, "evry"},
		{`config.admin\.listen=:80`, false, "admin.listen"},
		{"config.backup.every=6", false, "every"},
		{"config.audit.size=2Gi", false, "size"},
		{"config.log.level=warning", false, "level"},
		{"resources.limit.memory=1Gi", false, "limit"},
		{"storage.data.size=10GB", false, "size"},
		{"permissions.quotas[0].lock=1", false, "lock"},
		{"networkPolicy.clients[0].podSelector.matchLabel.app=shop", false, "matchLabel"},
		{rule + "write", false, "write"},
		{rule + strings.ReplaceAll((^admin.Permissions(0)).String(), ",", `\,`), true, "permissions: read,"},
		{allQuotaFieldsArg(), true, "kind: StatefulSet"},
		{"clientAnnotations.configMap.copy-to=shop", true, "  annotations:\n    copy-to: shop\ndata:\n  # The first endpoint"},
		{annotatedShop, true, "\n    copy-to: shop\ndata:\n  ca.crt"},
		{annotatedShop + ",tls.source=cert-manager", true, "-client-shop\n  secretTemplate:\n    annotations:\n      copy-to: shop\n"},
		{"clientAnnotations.secrets.shop.copy-to=shop", false, "has no Secret to annotate"},
		{"clientAnnotations.secrets.shop=null", true, "kind: StatefulSet"},
		{"clients={operator},clientAnnotations.secrets.operator.copy-to=shop", false, "an operator's credentials"},
		{annotatedShop + ",operators={operator,sh*}", false, "an operator's credentials"},
		{"clients={shop},clientAnnotations.secrets.shop.lockstep/renew-at=never", false, "lockstep/renew-at"},
		{"clientAnnotations=null", true, "kind: StatefulSet"},
		{"clients=null", true, "kind: StatefulSet"},
		{"ingress.enabled=true", false, "ingress.host is required"},
		{ingress, true, "tls:\n    - hosts: [\"locks.example.com\"]"},
		{ingress + ",ingress.annotations.proxy-ssl-secret=default/lockstep-operator", false, "only ca.crt"},
		{ingress + ",clients={shop},service.annotations.client-cert=lockstep-client-shop", false, "only ca.crt"},
	} {
		t.Run(c.set, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), helm, "template", "lockstep", chartPath, "--set", c.set).CombinedOutput()
			assert.Equal(t, c.accepted, err == nil, err)
			assert.Contains(t, string(out), c.wantOutput)
		})
	}
}

// Helm deletes only the Secrets that the chart renders, and cert-manager deletes none by default.
func TestReleaseOwnsClientSecrets(t *testing.T) {
	helm := testenv.FindBinaryOrSkip(t, "helm")
	for _, source := range []string{"generated", "cert-manager"} {
		set := "clients={shop},tls.source=" + source
		out, err := exec.CommandContext(t.Context(), helm, "template", "lockstep", chartPath, "--set", set).Output()
		require.NoError(t, err)
		assert.Regexp(t, `kind: Secret\n(type: .*\n)?metadata:\n  name: lockstep-client-shop\n`, string(out), source)
	}
}

func allQuotaFieldsArg() string {
	set := []string{"permissions.quotas[0].principal=shop"}
	for field := range reflect.TypeFor[admin.Quota]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); field.Type.Kind() != reflect.String {
			set = append(set, "permissions.quotas[0]."+name+"=1")
		}
	}
	return strings.Join(set, ",")
}

func TestDefaultQuotasLeaveMemoryForLocks(t *testing.T) {
	// These are the sizes in docs/deploy/requirements.md.
	const limiterBytes, runBytes = 1700, 2400
	var values struct {
		Permissions struct{ Quotas []admin.Quota }
		Resources   struct{ Limits struct{ Memory string } }
	}
	data, err := os.ReadFile("../../packaging/helm/lockstep/values.yaml")
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(data, &values))
	require.Equal(t, "2Gi", values.Resources.Limits.Memory)
	quota := values.Permissions.Quotas[0]
	assert.Positive(t, quota.Limiters)
	assert.Positive(t, quota.Runs)
	assert.Less(t, int64(quota.Limiters)*limiterBytes+int64(quota.Runs)*runBytes, int64(2<<30/10))
}
