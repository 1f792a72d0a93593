//go:build unix

package e2e

import (
	"testing"

	"lockstep/internal/testenv"
)

// A fresh clone has neither the compiled client nor the tools that build it.
func TestTypeScriptClientInstallsFromFreshClone(t *testing.T) {
	testenv.SkipIfShort(t, "installs the client's build tools")
	testenv.FindBinaryOrSkip(t, "npm")
	for name, install := range map[string]string{
		"directory": `npm install ../clone/typescript`,
		"tarball":   `npm install "../clone/typescript/$(cd ../clone/typescript && npm pack --silent)"`,
	} {
		t.Run(name, func(t *testing.T) {
			runBashScript(t, t.TempDir(), `mkdir clone app
				tar -c -C "$root"/client --exclude node_modules --exclude dist typescript fence | tar -x -C clone
				cd app
				echo '{}' > package.json
				export npm_config_prefer_offline=true npm_config_audit=false npm_config_fund=false
				`+install+`
				test -e node_modules/lockstep-client/dist/index.d.ts
				for file in postgresql.sql mysql.sql; do
					cmp "$root/client/fence/$file" "$(node -p "require.resolve('lockstep-client/fence/$file')")"
				done
				node --input-type=module -e 'import { lock } from "lockstep-client"; import "lockstep-client/testing"'`)
		})
	}
}
