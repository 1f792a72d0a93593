package pki

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport/certs"
)

func oneHourValidity() certs.Validity {
	return certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}
}

func TestIssuedCredentialsLoad(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, InitCA(dir, "dev", oneHourValidity()))
	a, err := ReadCA(dir)
	require.NoError(t, err)
	node, client := filepath.Join(dir, "n1"), filepath.Join(dir, "client")
	require.NoError(t, IssueNode(a, node, "n1", []string{"127.0.0.1"}, oneHourValidity()))
	require.NoError(t, IssueClient(a, client, "operator", oneHourValidity()))
	for _, f := range []struct{ dir, cert, key string }{{node, NodeCertFile, NodeKeyFile}, {client, ClientCertFile, ClientKeyFile}} {
		read := func(name string) []byte {
			data, err := os.ReadFile(filepath.Join(f.dir, name))
			require.NoError(t, err)
			return data
		}
		_, err := certs.Load(read(CAFile), certs.KeyPair{Cert: read(f.cert), Key: read(f.key)}, time.Now)
		require.NoError(t, err)
		info, err := os.Stat(filepath.Join(f.dir, f.key))
		require.NoError(t, err)
		assert.Equal(t, os.FileMode(0o600), info.Mode().Perm(), "keys are their owner's alone")
	}
}

func TestExistingFilesAreNotOverwritten(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, InitCA(dir, "dev", oneHourValidity()))
	require.ErrorIs(t, InitCA(dir, "dev", oneHourValidity()), ErrExists)
	a, err := ReadCA(dir)
	require.NoError(t, err)
	require.NoError(t, IssueNode(a, dir, "n1", nil, oneHourValidity()))
	require.ErrorIs(t, IssueNode(a, dir, "n1", nil, oneHourValidity()), ErrExists)

	other := t.TempDir()
	require.NoError(t, InitCA(other, "dev", oneHourValidity()))
	b, err := ReadCA(other)
	require.NoError(t, err)
	err = IssueClient(b, dir, "operator", oneHourValidity())
	require.ErrorIs(t, err, ErrExists)
	assert.Contains(t, err.Error(), "belongs to another CA")
}

func TestMissingCAHint(t *testing.T) {
	_, err := ReadCA(t.TempDir())
	require.Error(t, err)
	assert.Contains(t, err.Error(), "to create one: `lockstepd certs init`")
}
