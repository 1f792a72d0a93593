//go:build unix

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/conformance"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
)

// clientConfigFilesScript generates configuration files with the CLI and creates modified copies.
const clientConfigFilesScript = `
lockstepd certs init --dir pki --cluster orders
long="$(printf 'long name %.0s' {1..12})end"
odd="it's \"é😀\": ${long// /  #}"
for dir in shop "$long" "$odd"; do
  lockstepd certs client shop --ca-dir pki --dir "$dir" --endpoints '10.0.0.1:7411,[::1]:7412'
done
add() { lockstep config add "$1" --endpoints "$2" --ca "$3/ca.pem" --cert "$3/client.pem" --key "$3/client-key.pem" "${@:4}"; }
export HOME=$PWD/home XDG_CONFIG_HOME=
add orders "$(echo node-{1..9}.example.com:7411 | tr ' ' ,)" shop
add 123 b:1 "$odd" --transport tcp
lockstep config use 123
XDG_CONFIG_HOME=$PWD/xdg add billing c:1 "$long"
grep -v ^default home/.config/lockstep/client.yaml > several.yaml
edit() { sed "$2" shop/client.yaml > "edited-$1.yaml"; }
edit comments 's/$/ # why/'
edit windows $'s/$/\r/'
edit list $'s/endpoints:.*/endpoints:\\\n    - a:1\\\n    - "b:2"/'
edit quotes "s/ca.pem/'a'' #b'/"
edit misspelled 's/cert:/crt:/'
edit missing '/key:/d'
edit twice '/ca:/p'
edit null 's/ca.pem/null/'
edit port 's/:7411//'
edit text 's/endpoints:.*/endpoints: a:1/'
edit empty d
edit proxy $'s/^    key:.*/&\\\n    server-name: locks.example.com\\\n    only-endpoints: true/'
edit content 's/ca.pem/"-----BEGIN x"/'
LC_ALL=C edit latin-1 $'s/ca.pem/caf\xe9.pem/'
iconv -f UTF-8 -t UTF-16 shop/client.yaml > edited-utf-16.yaml
{ cat shop/client.yaml; echo ---; cat several.yaml; } > edited-two-documents.yaml
ln -s /dev/zero edited-endless.yaml
`

type configLookupInput struct {
	Dir     string            `json:"dir"`
	Env     map[string]string `json:"env"`
	Options struct {
		Endpoints []string `json:"endpoints,omitempty"`
		CA        string   `json:"ca"`
		Cert      string   `json:"cert"`
		Key       string   `json:"key"`
		Data      string   `json:"data"`
		Cluster   string   `json:"cluster"`
		Config    string   `json:"config"`
	} `json:"options"`
}

type configLookupResult struct {
	Endpoints                     []string
	Cluster, CA, Cert, Key, Error string
	ServerName                    string
	OnlyEndpoints                 bool
}

func randomConfigLookupInput(rng *rand.Rand, dir string) (s configLookupInput) {
	oneIn := func(n int, values ...string) string {
		if rng.IntN(n) > 0 {
			return ""
		}
		return strings.ReplaceAll(values[rng.IntN(len(values))], "@", dir)
	}
	three := func(from string) (ca, cert, key string) {
		return strings.Repeat(from+"-ca", min(rng.IntN(8), 1)), from + "-cert", strings.Repeat(from+"-key", min(rng.IntN(8), 1))
	}
	files := []string{"@/shop/client.yaml", "../shop/client.yaml", "@/several.yaml", "@/absent.yaml", os.DevNull}
	s.Dir = oneIn(1, "@/checkout", "@/pki")
	s.Env = map[string]string{
		"HOME": oneIn(2, "@/home"), "XDG_CONFIG_HOME": oneIn(4, "@/xdg", "../xdg"),
		clientconfig.EnvEndpoints: oneIn(4, "e:1", " e:1, ,f:2", "no-port"),
		clientconfig.EnvDataDir:   oneIn(4, "@/other", "../checkout/data", "absent"),
		clientconfig.EnvCluster:   oneIn(4, "orders", "123", "billing"), clientconfig.EnvConfig: oneIn(4, files...),
		clientconfig.EnvCA: "", clientconfig.EnvCert: "", clientconfig.EnvKey: "",
		clientconfig.EnvServerName: oneIn(8, "a.example", "b", "no name"), clientconfig.EnvOnlyEndpoints: oneIn(8, "true", "false", "yes"),
	}
	o := &s.Options
	o.Endpoints, o.Data = strings.Fields(oneIn(5, "o:1 p:2")), oneIn(8, "@/other")
	o.Cluster, o.Config = oneIn(5, "orders", "billing"), oneIn(5, files...)
	if rng.IntN(4) == 0 {
		s.Env[clientconfig.EnvCA], s.Env[clientconfig.EnvCert], s.Env[clientconfig.EnvKey] = three("variable")
	}
	if rng.IntN(5) == 0 {
		o.CA, o.Cert, o.Key = three("option")
	}
	return s
}

// lookUpWithGoClient returns the configuration resolved by the Go client. On error, it returns a pattern matching
// the file and line.
func (i configLookupInput) lookUpWithGoClient(t *testing.T) configLookupResult {
	t.Helper()
	t.Chdir(i.Dir)
	for name, value := range i.Env {
		t.Setenv(name, value)
	}
	o := i.Options
	found, err := clientconfig.Resolve(clientconfig.Options{
		Endpoints: o.Endpoints, CA: o.CA, Cert: o.Cert, Key: o.Key, DataDir: o.Data, Cluster: o.Cluster, ConfigFile: o.Config,
	})
	if inFile, ok := errors.AsType[*clientconfig.Error](err); ok {
		return configLookupResult{Error: fmt.Sprintf(`^\Q%v: \E`, clientconfig.FileLocation{File: inFile.File, Line: inFile.Line})}
	} else if err != nil {
		if cause := regexp.MustCompile("not valid UTF-8|larger than 1 MiB").FindString(err.Error()); cause != "" {
			return configLookupResult{Error: cause}
		}
		return configLookupResult{Error: "."}
	}
	full := func(v clientconfig.SourcedValue) string {
		path, err := filepath.Abs(v.Value)
		require.NoError(t, err)
		return path
	}
	return configLookupResult{
		Endpoints: found.Endpoints, Cluster: found.Cluster.Value, CA: full(found.CA), Cert: full(found.Cert), Key: full(found.Key),
		ServerName: found.ServerName.Value, OnlyEndpoints: found.OnlyEndpoints.Value == "true",
	}
}

// lookUpWithJavaClient returns one line of JSON for each input.
func lookUpWithJavaClient(t *testing.T, inputs []configLookupInput) (lines []string) {
	t.Helper()
	c, file := conformance.Java.StartDriver(t).WithoutClient(t), t.TempDir()+"/case.json"
	for _, input := range inputs {
		encoded, err := json.Marshal(input)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, encoded, 0o600))
		lines = append(lines, c.MustCall("config %s", file))
	}
	return lines
}

func testClientConfigMatchesGo(t *testing.T, all []installedClient) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	runBashScript(t, dir, clientConfigFilesScript)
	harness.WriteClusterFiles(t, dir+"/checkout/data", 3)
	harness.WriteClusterFiles(t, dir+"/other", 1)
	require.NoError(t, os.WriteFile(dir+"/other/client/endpoints", []byte("\ufeffw:1\r\nw:2\r\n"), 0o600))
	edited, err := filepath.Glob(dir + "/edited-*")
	require.NoError(t, err)
	require.NotEmpty(t, edited)
	require.NoError(t, os.CopyFS(dir+"/shared", os.DirFS("../internal/clientconfig/testdata")))
	shared, err := filepath.Glob(dir + "/shared/*/*.yaml")
	require.NoError(t, err)
	edited = append(edited, shared...)
	settings, rng := make([]configLookupInput, 500), rand.New(rand.NewPCG(1, 0))
	for i := range settings {
		settings[i] = randomConfigLookupInput(rng, dir)
		if i < len(edited) {
			settings[i] = configLookupInput{Dir: dir, Env: map[string]string{clientconfig.EnvConfig: edited[i]}}
		}
	}
	encoded, err := json.Marshal(settings)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(dir+"/cases.json", encoded, 0o600))
	lines := map[string][]string{}
	for _, l := range all {
		p := l.startProgram(t, "", nil, "app", "find", dir+"/cases.json")
		require.Zero(t, p.Wait(t), p.Output())
		lines[l.language] = p.Lines()
	}
	t.Run("java", func(t *testing.T) { lines["java"] = lookUpWithJavaClient(t, settings) })
	usable := 0
	for i, s := range settings {
		want := s.lookUpWithGoClient(t)
		for name, printed := range lines {
			var got configLookupResult
			require.NoError(t, json.Unmarshal([]byte(printed[i]), &got))
			// PyYAML and SnakeYAML reject a tab after a key.
			if (name == "python" || name == "java") && strings.HasSuffix(s.Env[clientconfig.EnvConfig], "/tab.yaml") {
				require.Contains(t, got.Error, "tab.yaml:5: ")
				continue
			}
			if want.Error != "" {
				require.Regexp(t, want.Error, got.Error, "%s with %+v", name, s)
				continue
			}
			require.Equal(t, want, got, "%s with %+v", name, s)
			usable++
		}
	}
	require.Greater(t, usable, len(lines)*len(settings)/3)
}
