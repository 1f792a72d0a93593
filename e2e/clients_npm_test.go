//go:build unix

package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// A fresh clone has neither the compiled client nor the tools that build it.
func TestTypeScriptClientInstallsFromFreshClone(t *testing.T) {
	testenv.SkipIfShort(t, "installs the client's build tools")
	testenv.FindBinaryOrSkip(t, "npm")
	for name, install := range map[string]string{
		"directory": `npm install ../clone`,
		"tarball":   `npm install "../clone/$(cd ../clone && npm pack --silent)"`,
	} {
		t.Run(name, func(t *testing.T) {
			runBashScript(t, t.TempDir(), `mkdir clone app
				tar -c -C "$root"/client/typescript --exclude node_modules --exclude dist . | tar -x -C clone
				cd app
				echo '{}' > package.json
				export npm_config_prefer_offline=true npm_config_audit=false npm_config_fund=false
				`+install+`
				test -e node_modules/lockstep-client/dist/index.d.ts
				node --input-type=module -e 'import { lock } from "lockstep-client"; import "lockstep-client/testing"'`)
		})
	}
}

// The other tests of the package run without OpenTelemetry, because it is optional.
func TestTypeScriptClientRecordsMetrics(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the client")
	testenv.FindBinaryOrSkip(t, "npm")
	l, c := installTypeScriptClient(t), harness.StartCluster(t, harness.Options{NodeCount: 1})
	output := runBashScript(t, l.dir, fmt.Sprintf(`cp -R "$root"/client/typescript/node_modules/@opentelemetry node_modules
		cp "$root"/client/typescript/test/metrics.mjs .
		LOCKSTEP_DATA=%q timeout 120 %q metrics.mjs`, c.DataDir, l.interpreter))
	require.Regexp(t, `pass [1-9]`, output)
}
