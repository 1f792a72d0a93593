package clientconfig

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func applyEdit(t *testing.T, content string, edit func(*FileEditor)) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "client.yaml")
	require.NoError(t, os.WriteFile(name, []byte(content), 0o640))
	e, err := OpenForEdit(name)
	require.NoError(t, err)
	edit(e)
	require.NoError(t, e.Save())
	info, err := os.Stat(name)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o640), info.Mode().Perm(), "the permissions stay")
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

func TestEditPreservesComments(t *testing.T) {
	assert.Equal(t, `# Clusters of the shop.
default: billing # most jobs
clusters:
  # Moved in spring.
  orders:
    endpoints: ['10.0.0.9:7411'] # both racks
    ca: /new/ca.pem
    cert: /new/client.pem
    key: /new/client-key.pem
  billing:
    endpoints:
      - billing.example:7411
    ca: billing/ca.pem
    cert: billing/client.pem
    key: billing/client-key.pem
`, applyEdit(t, fullConfigYAML, func(e *FileEditor) {
		e.SetDefault("billing")
		c := &Cluster{
			Name: "orders", Endpoints: []string{"10.0.0.9:7411"}, CA: "/new/ca.pem", Cert: "/new/client.pem", Key: "/new/client-key.pem",
		}
		require.ErrorIs(t, e.PutCluster(c, false), ErrClusterExists)
		require.NoError(t, e.PutCluster(c, true))
	}))
	assert.Equal(t, "# To do.\n\ndefault: a\n", applyEdit(t, "\n# To do.\n", func(e *FileEditor) { e.SetDefault("a") }))
	assert.Equal(t, "# Ours.\n\ndefault: a\nclusters: {a: {endpoints: ['b:1'], ca: c, cert: d, key: e}}\n",
		applyEdit(t, "# Ours.\n\nclusters: {a: {endpoints: ['b:1'], ca: c, cert: d, key: e}}\n", func(e *FileEditor) { e.SetDefault("a") }))
}

func TestEditCreatesNewFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "lockstep")
	name := filepath.Join(dir, "client.yaml")
	e, err := OpenForEdit(name)
	require.NoError(t, err)
	c := &Cluster{
		Name: "012", Endpoints: []string{"[::1]:7411"}, CA: filepath.Join(dir, "pki", "ca.pem"),
		Cert: filepath.Join(dir, "..", "client.pem"), Key: "/k",
	}
	require.NoError(t, e.PutCluster(c, false))
	require.NoError(t, e.Save())
	all, err := ReadFile(name)
	require.NoError(t, err)
	require.Len(t, all.Clusters, 1)
	got := all.Clusters[0]
	assert.Equal(t, "012", got.Name)
	assert.Equal(t, c.Endpoints, got.Endpoints)
	assert.Equal(t, c.CA, got.CA)
	assert.Equal(t, filepath.Clean(c.Cert), got.Cert)
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	assert.Contains(t, string(data), " pki/ca.pem\n", "the directory can move to another machine")
}

func TestEditKeepsSymlink(t *testing.T) {
	dir := t.TempDir()
	file := writeConfigFile(t, "", "x:1", "a", "b")
	link := filepath.Join(dir, "client.yaml")
	require.NoError(t, os.Symlink(file, link))
	e, err := OpenForEdit(link)
	require.NoError(t, err)
	e.SetDefault("a")
	require.NoError(t, e.PutCluster(&Cluster{Name: "c", Endpoints: []string{"x:1"}, CA: filepath.Join(dir, "ca.pem"), Cert: "/c", Key: "/k"},
		false))
	require.NoError(t, e.Save())
	_, err = os.Readlink(link)
	require.NoError(t, err)
	linked, err := ReadFile(link)
	require.NoError(t, err)
	assert.Equal(t, filepath.Join(dir, "ca.pem"), linked.Lookup("c").CA)
	all, err := ReadFile(file)
	require.NoError(t, err)
	assert.Equal(t, "a", all.DefaultName)
}

func TestEditRejectsInvalidFile(t *testing.T) {
	name := writeConfigFile(t, "nonsense: 1\n", "x:1", "a")
	_, err := OpenForEdit(name)
	require.ErrorContains(t, err, "client.yaml:1: nonsense")
}
