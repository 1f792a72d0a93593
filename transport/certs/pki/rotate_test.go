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

// loadCredentials loads credentials from dir the same way that a node or client does.
func loadCredentials(t *testing.T, dir, cert, key string) *certs.Credentials {
	t.Helper()
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return data
	}
	own, err := certs.Load(read(CAFile), certs.KeyPair{Cert: read(cert), Key: read(key)}, time.Now)
	require.NoError(t, err)
	return own
}

func listCAStates(t *testing.T, dir string) (all []CAState, issuing string) {
	t.Helper()
	listed, err := ListCAs(dir)
	require.NoError(t, err)
	for _, a := range listed {
		all = append(all, a.State)
		if a.State == CAStateIssuing {
			issuing = a.ID
		}
	}
	return all, issuing
}

// Each step runs twice to check that it is idempotent.
func TestReplaceCA(t *testing.T) {
	dir := t.TempDir()
	node := filepath.Join(dir, "n1")
	require.NoError(t, InitCA(dir, "dev", oneHourValidity()))
	a, err := ReadCA(dir)
	require.NoError(t, err)
	require.NoError(t, IssueNode(a, node, "n1", []string{"10.0.0.1", "n1.example.org"}, oneHourValidity()))
	renew := func() *certs.Credentials {
		a, err := ReadCA(dir)
		require.NoError(t, err)
		for range 2 {
			renewed, err := RenewCerts(a, node, oneHourValidity())
			require.NoError(t, err)
			require.Len(t, renewed, 1)
			require.Equal(t, "node/n1", renewed[0].Principal)
		}
		own := loadCredentials(t, node, NodeCertFile, NodeKeyFile)
		cert, err := ReadCertificate(filepath.Join(node, NodeCertFile))
		require.NoError(t, err)
		assert.Equal(t, []string{certs.NodeServerName, "n1.example.org"}, cert.DNSNames)
		assert.Equal(t, "10.0.0.1", cert.IPAddresses[0].String())
		return own
	}
	_, first := listCAStates(t, dir)

	for _, want := range []bool{true, false} {
		added, err := AddCA(dir, oneHourValidity())
		require.NoError(t, err)
		assert.Equal(t, want, added)
	}
	all, issuing := listCAStates(t, dir)
	assert.Equal(t, []CAState{CAStateIssuing, CAStateNext}, all)
	assert.Equal(t, first, issuing)
	own := renew()
	assert.Len(t, own.CAs(), 2)
	assert.Equal(t, first, own.IssuerID)

	require.NoError(t, UseCA(dir, ""))
	require.NoError(t, UseCA(dir, ""))
	all, second := listCAStates(t, dir)
	assert.Equal(t, []CAState{CAStateFormer, CAStateIssuing}, all)
	_, err = AddCA(dir, oneHourValidity())
	require.ErrorIs(t, err, ErrCARotation, "a second rotation must not appear to succeed")
	require.NoError(t, UseCA(dir, first), "one step back")
	_, issuing = listCAStates(t, dir)
	assert.Equal(t, first, issuing)
	require.NoError(t, UseCA(dir, ""))
	assert.Equal(t, second, renew().IssuerID)

	_, err = DropCA(dir, second)
	require.ErrorIs(t, err, ErrCARotation, "it issues certificates")
	dropped, err := DropCA(dir, "")
	require.NoError(t, err)
	assert.Equal(t, []string{first}, dropped)
	dropped, err = DropCA(dir, "")
	require.NoError(t, err)
	assert.Empty(t, dropped)
	own = renew()
	assert.Len(t, own.CAs(), 1)
	assert.Equal(t, second, own.IssuerID)
	left, err := filepath.Glob(filepath.Join(dir, "ca*"))
	require.NoError(t, err)
	assert.Len(t, left, 2, "no key of a former CA stays")
}

func TestAbandonNextCA(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, InitCA(dir, "dev", oneHourValidity()))
	_, err := AddCA(dir, oneHourValidity())
	require.NoError(t, err)
	listed, err := ListCAs(dir)
	require.NoError(t, err)
	dropped, err := DropCA(dir, "")
	require.NoError(t, err)
	assert.Empty(t, dropped, "the next CA has not been used yet")
	_, err = DropCA(dir, listed[1].ID)
	require.NoError(t, err)
	all, issuing := listCAStates(t, dir)
	assert.Equal(t, []CAState{CAStateIssuing}, all)
	assert.Equal(t, listed[0].ID, issuing)
	require.ErrorIs(t, UseCA(dir, listed[1].ID), ErrCARotation)
}

func TestRenewNeedsACertificate(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, InitCA(dir, "dev", oneHourValidity()))
	a, err := ReadCA(dir)
	require.NoError(t, err)
	_, err = RenewCerts(a, t.TempDir(), oneHourValidity())
	require.ErrorIs(t, err, ErrNothingToRenew)

	// Another cluster's directory must not be modified.
	elsewhere := t.TempDir()
	require.NoError(t, InitCA(elsewhere, "dev", oneHourValidity()))
	b, err := ReadCA(elsewhere)
	require.NoError(t, err)
	client := t.TempDir()
	require.NoError(t, IssueClient(b, client, "alice", oneHourValidity()))
	before := loadCredentials(t, client, ClientCertFile, ClientKeyFile)
	_, err = RenewCerts(a, client, oneHourValidity())
	require.ErrorIs(t, err, ErrExists)
	assert.Equal(t, before.String(), loadCredentials(t, client, ClientCertFile, ClientKeyFile).String())
	missed := t.TempDir()
	require.NoError(t, os.CopyFS(missed, os.DirFS(client)))
	require.NoError(t, os.Remove(filepath.Join(missed, CAFile)))
	_, err = RenewCerts(a, missed, oneHourValidity())
	require.NoError(t, err, "as the error says")
	loadCredentials(t, missed, ClientCertFile, ClientKeyFile)

	// A group-readable key keeps its permissions.
	key := filepath.Join(client, ClientKeyFile)
	require.NoError(t, os.Chmod(key, 0o640))
	_, err = RenewCerts(b, client, oneHourValidity())
	require.NoError(t, err)
	info, err := os.Stat(key)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o640), info.Mode().Perm())
}

func TestReplaceCAWithoutItsKey(t *testing.T) {
	for name, duringRotation := range map[string]bool{"one CA": false, "during a rotation": true} {
		t.Run(name, func(t *testing.T) {
			lost, node, dir := t.TempDir(), t.TempDir(), t.TempDir()
			require.NoError(t, InitCA(lost, "dev", oneHourValidity()))
			want := []CAState{CAStateKeyMissing, CAStateNext}
			if duringRotation {
				_, err := AddCA(lost, oneHourValidity())
				require.NoError(t, err)
				want = []CAState{CAStateKeyMissing, CAStateKeyMissing, CAStateNext}
			}
			old, err := ReadCA(lost)
			require.NoError(t, err)
			require.NoError(t, IssueNode(old, node, "n1", nil, oneHourValidity()))
			require.NoError(t, saveBundle(dir, old))

			require.ErrorIs(t, InitCA(dir, "dev", oneHourValidity()), ErrExists)
			for range 2 {
				_, err = AddCA(dir, oneHourValidity())
				require.NoError(t, err)
			}
			all, _ := listCAStates(t, dir)
			require.Equal(t, want, all)
			_, err = DropCA(dir, "")
			require.ErrorContains(t, err, "certs ca use", "the old CA is still in use")

			require.NoError(t, UseCA(dir, ""))
			next, err := ReadCA(dir)
			require.NoError(t, err)
			_, err = RenewCerts(next, node, oneHourValidity())
			require.NoError(t, err)
			_, err = DropCA(dir, "")
			require.NoError(t, err)
			all, issuing := listCAStates(t, dir)
			assert.Equal(t, []CAState{CAStateIssuing}, all)
			assert.Equal(t, issuing, loadCredentials(t, node, NodeCertFile, NodeKeyFile).IssuerID)
		})
	}
}
