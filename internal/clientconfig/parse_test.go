package clientconfig

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const fullConfigYAML = `# Clusters of the shop.
default: orders # most jobs

clusters:
  # Moved in spring.
  orders:
    endpoints: [10.0.0.1:7411, 10.0.0.2:7411] # both racks
    ca: ca.pem
    cert: client.pem
    key: /secret/client-key.pem
  billing:
    endpoints:
      - billing.example:7411
    ca: billing/ca.pem
    cert: billing/client.pem
    key: billing/client-key.pem
`

func TestParse(t *testing.T) {
	f, err := Parse("/etc/lockstep/client.yaml", []byte(fullConfigYAML))
	require.NoError(t, err)
	assert.Equal(t, "orders", f.DefaultName)
	assert.Equal(t, "/etc/lockstep/client.yaml:2", f.DefaultLocation.String())
	require.Len(t, f.Clusters, 2)
	c := f.Clusters[0]
	assert.Equal(t, "orders", c.Name)
	assert.Equal(t, []string{"10.0.0.1:7411", "10.0.0.2:7411"}, c.Endpoints)
	assert.Equal(t, "/etc/lockstep/ca.pem", c.CA, "relative to the file's directory")
	assert.Equal(t, "/secret/client-key.pem", c.Key)
	assert.Equal(t, "/etc/lockstep/client.yaml:6", c.DefinedAt.String())
	assert.Equal(t, "/etc/lockstep/client.yaml:10", c.OptionLocation("key").String())
	assert.Equal(t, "/etc/lockstep/billing/client.pem", f.Clusters[1].Cert)
}

// Each error must include the key, the line number and a suggested fix.
func TestRejectsBadFiles(t *testing.T) {
	cluster := func(options string) string { return "clusters:\n  a:\n" + options }
	const files = "    ca: x\n    cert: x\n    key: x\n"
	for _, c := range []struct{ name, file, want string }{
		{"empty", "", "f.yaml: the file defines no clusters"},
		{"only comments", "# soon\n", "f.yaml: the file defines no clusters"},
		{"two documents", "default: a\n---\ndefault: b\n", "f.yaml has more than one document"},
		{"not YAML", "clusters: [\n", "f.yaml is not valid YAML"},
		{"list at the top", "- a\n", "f.yaml:1: expected `name: value`"},
		{"typo at the top", "cluster: a\n", "f.yaml:1: cluster: no such option; the options are: default, clusters"},
		{"a node's file", "node: n1\ncluster: a\nlisten: 0.0.0.0:7411\n", "f.yaml: this is the configuration of node n1, " +
			"not of a client: write one"},
		{"typo in a cluster", cluster("    endpoint: [a:1]\n" + files), "f.yaml:3: clusters.a.endpoint: no such option; " +
			"the options are: endpoints, ca, cert, key"},
		{"no clusters", "clusters:\n", "f.yaml:1: clusters: has no value"},
		{"empty clusters", "clusters: {}\n", "f.yaml:1: clusters: is missing"},
		{"clusters as a list", "clusters: [a]\n", "f.yaml:1: clusters: expected `name: value`"},
		{"cluster of nothing", "clusters:\n  a:\n", "f.yaml:2: clusters.a: has no value"},
		{"cluster as a value", "clusters:\n  a: b:1\n", "f.yaml:2: clusters.a: expected `name: value`"},
		{"cluster twice", "clusters:\n  a: {}\n  a: {}\n", "f.yaml:3: clusters.a: is set twice, first on line 2"},
		{"no endpoints", cluster(files), "f.yaml:2: clusters.a: endpoints is missing"},
		{"no certificate", cluster("    endpoints: [a:1]\n    ca: x\n    key: x\n"), "f.yaml:2: clusters.a: cert is missing"},
		{"empty list of endpoints", cluster("    endpoints: []\n" + files), "f.yaml:3: clusters.a.endpoints: expected a list"},
		{"endpoints as a value", cluster("    endpoints: a:1,b:1\n" + files), "f.yaml:3: clusters.a.endpoints: expected a list"},
		{
			"endpoint without a port", cluster("    endpoints:\n      - a:1\n      - b\n" + files),
			`f.yaml:5: clusters.a.endpoints: "b" is not an address: use host:port`,
		},
		{"endpoint as a mapping", cluster("    endpoints: [{a: 1}]\n" + files), "f.yaml:3: clusters.a.endpoints: needs a single value"},
		{"two defaults", "default: [a, b]\n", "f.yaml:1: default: needs a single value"},
		{"option without a name", "'': a\n", "f.yaml:1: contains an option with no name"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse("f.yaml", []byte(c.file))
			require.ErrorContains(t, err, c.want)
		})
	}
}

func TestReportsAllErrors(t *testing.T) {
	_, err := Parse("f.yaml", []byte("defalt: a\nclusters:\n  a:\n    endpoints: b\n"))
	require.ErrorContains(t, err, "f.yaml:1: ")
	require.ErrorContains(t, err, "f.yaml:4: ")
	var first *Error
	require.ErrorAs(t, err, &first)
	assert.Equal(t, "defalt", first.UnknownName)
	assert.Equal(t, []string{"default", "clusters"}, first.ValidNames)
}

// writeConfigFile creates a configuration file that defines the named clusters, each with one endpoint, and
// returns its path.
func writeConfigFile(t *testing.T, head, endpoint string, names ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "client.yaml")
	if len(names) > 0 {
		head += "clusters:\n"
	}
	for _, name := range names {
		head += "  " + name + ": {endpoints: ['" + endpoint + "'], ca: ca.pem, cert: client.pem, key: client-key.pem}\n"
	}
	require.NoError(t, os.WriteFile(file, []byte(head), 0o600))
	return file
}

func TestUserFileOverridesSystemFile(t *testing.T) {
	system := writeConfigFile(t, "default: a\n", "system:1", "b", "a")
	user := writeConfigFile(t, "default: c\n", "user:1", "c", "b")
	all, err := ReadFiles(system, user)
	require.NoError(t, err)
	assert.Equal(t, []string{"a", "b", "c"}, all.Names())
	assert.Equal(t, []string{"system:1"}, all.Lookup("a").Endpoints)
	assert.Equal(t, []string{"user:1"}, all.Lookup("b").Endpoints)
	assert.Equal(t, filepath.Join(filepath.Dir(user), "ca.pem"), all.Lookup("b").CA)
	assert.Equal(t, "c", all.DefaultName)

	only, err := ReadFiles(system, writeConfigFile(t, "default: b\n", ""))
	require.NoError(t, err, "a file may have nothing but a default")
	chosen, err := only.SelectCluster("")
	require.NoError(t, err)
	assert.Equal(t, "b", chosen.Name)
}

func TestMissingFilesHaveNoClusters(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "client.yaml")
	for _, user := range []string{"", missing} {
		all, err := ReadFiles(missing, user)
		require.NoError(t, err)
		assert.Empty(t, all.SourceFiles)
	}
	_, err := ReadFile(missing)
	require.ErrorIs(t, err, os.ErrNotExist, "a file that was chosen must exist")
	all, err := ReadFile(os.DevNull)
	require.NoError(t, err)
	assert.Empty(t, all.SourceFiles)
}

func TestSelectCluster(t *testing.T) {
	for _, c := range []struct {
		name, file, requested, want, wantErr string
	}{
		{"the only one", writeConfigFile(t, "", "x:1", "a"), "", "a", ""},
		{"the default", writeConfigFile(t, "default: b\n", "x:1", "a", "b"), "", "b", ""},
		{"by name", writeConfigFile(t, "default: b\n", "x:1", "a", "b"), "a", "a", ""},
		{"one of several", writeConfigFile(t, "", "x:1", "a", "b"), "", "", "there are several clusters (a, b): choose one"},
		{"unknown", writeConfigFile(t, "", "x:1", "a", "b"), "c", "", `client.yaml: there is no cluster "c"; the clusters are: a, b`},
		{
			"unknown default", writeConfigFile(t, "default: c\n", "x:1", "a"), "", "", `client.yaml:1: there is no cluster "c"; the clusters are: a`,
		},
		{"default of nothing", writeConfigFile(t, "default: c\n", ""), "", "", `client.yaml:1: there is no cluster "c"; there are none`},
	} {
		t.Run(c.name, func(t *testing.T) {
			all, err := ReadFile(c.file)
			require.NoError(t, err)
			chosen, err := all.SelectCluster(c.requested)
			if c.wantErr != "" {
				require.ErrorContains(t, err, c.wantErr)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, c.want, chosen.Name)
		})
	}
}

func TestUserFilePath(t *testing.T) {
	t.Setenv("HOME", "/home/eva")
	t.Setenv("XDG_CONFIG_HOME", "")
	assert.Equal(t, "/home/eva/.config/lockstep/client.yaml", UserFile())
	t.Setenv("XDG_CONFIG_HOME", "/conf")
	assert.Equal(t, "/conf/lockstep/client.yaml", UserFile())
	t.Setenv("XDG_CONFIG_HOME", "conf")
	assert.Equal(t, "/home/eva/.config/lockstep/client.yaml", UserFile(), "relative paths count as none")
	t.Setenv("HOME", "")
	assert.Empty(t, UserFile())
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(fullConfigYAML))
	f.Add([]byte("clusters: &a\n  a: *a\n"))
	f.Add([]byte("default: a\nclusters: {a: {endpoints: [b:1], ca: c, cert: d, key: e}}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := Parse("/f.yaml", data)
		if err != nil {
			return
		}
		if file.DefaultName == "" && len(file.Clusters) == 0 {
			t.Fatal("a file without a cluster was accepted")
		}
		for _, c := range file.Clusters {
			if c.Name == "" || len(c.Endpoints) == 0 || c.CA == "" || c.Cert == "" || c.Key == "" || c.DefinedAt.Line == 0 {
				t.Fatalf("an incomplete cluster was accepted: %+v", c)
			}
		}
	})
}

// The end-to-end tests also run the Java, Python and TypeScript clients on these files, and compare
// their results and error positions with this package's.
func TestCrossLanguageConfigFixtures(t *testing.T) {
	files, err := filepath.Glob("testdata/*valid/*.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			all, err := ReadFile(file)
			dir := filepath.Dir(file)
			if filepath.Base(dir) == "invalid" {
				require.ErrorAs(t, err, new(*Error))
				return
			}
			require.NoError(t, err)
			c := all.Lookup("a")
			assert.Equal(t, []string{"h:1", "[::1]:2"}, c.Endpoints)
			assert.Equal(t, filepath.Join(dir, "ca.pem"), c.CA)
			assert.Equal(t, filepath.Join(dir, "cert.pem"), c.Cert)
		})
	}
}
