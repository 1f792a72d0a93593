package kubernetes

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/internal/testenv"
)

func TestValues(t *testing.T) {
	helm := testenv.Binary(t, "helm")
	for _, c := range []struct {
		set      string
		accepted bool
		says     string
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
		{"tls.source=secret,config.tls.clients={cn:operator}", false, "must name a Secret"},
		{"config.data=/tmp", false, "the chart sets config.data itself"},
		{"config.admin.listen=:80", false, "the chart sets config.admin.listen itself"},
		{"restore.claim=backups", false, "needs stopped=true"},
		{"stopped=true,restore.survivor=1", false, "survivor"},
		{"fullnameOverride=" + strings.Repeat("n", 47), false, "at most 46"},
	} {
		t.Run(c.set, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), helm, "template", "lockstep", chart, "--set", c.set).CombinedOutput()
			assert.Equal(t, c.accepted, err == nil, err)
			assert.Contains(t, string(out), c.says)
		})
	}
}
