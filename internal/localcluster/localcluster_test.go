package localcluster

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPrepareRejectsDifferentClusterSize(t *testing.T) {
	dir := t.TempDir()
	_, err := DirLayout{RootDir: dir}.Prepare(1, DefaultBasePorts())
	require.NoError(t, err)
	_, err = DirLayout{RootDir: dir}.Prepare(3, DefaultBasePorts())
	require.ErrorIs(t, err, ErrDataDirUnusable)
	assert.Contains(t, err.Error(), "contains a 1-node cluster: omit --nodes 3")
	_, err = DirLayout{RootDir: dir}.Prepare(10, DefaultBasePorts())
	require.ErrorIs(t, err, ErrDataDirUnusable)
}

func TestRejectsPortInUse(t *testing.T) {
	dir := t.TempDir()
	topology, err := DirLayout{RootDir: dir}.Prepare(1, DefaultBasePorts())
	require.NoError(t, err)
	conn, err := net.ListenPacket("udp", topology.Members[0].Address)
	require.NoError(t, err)
	defer conn.Close()
	_, err = DirLayout{RootDir: dir}.Prepare(0, DefaultBasePorts())
	require.ErrorIs(t, err, ErrInUse)
	assert.Contains(t, err.Error(), topology.Members[0].Address+" for node n1 is in use")
}

func TestFallsBackToFreePorts(t *testing.T) {
	// Occupy the default port, unless another process already has, so that the cluster must pick a different one.
	if conn, err := net.ListenPacket("udp", loopbackAddress(DefaultBasePorts().ListenPort)); err == nil {
		defer conn.Close()
	}
	topology, err := DirLayout{}.newTopology(3, DefaultBasePorts())
	require.NoError(t, err)
	assert.NotEqual(t, loopbackAddress(DefaultBasePorts().ListenPort), topology.Members[0].Address)
	require.NoError(t, topology.checkPortsFree())
}

func TestNodePortMustBeFreeForTCP(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	topology, err := DirLayout{}.newTopology(1, BasePorts{ListenPort: port, AdminPort: port})
	require.NoError(t, err)
	assert.NotContains(t, []string{loopbackAddress(port), topology.Members[0].AdminAddress}, topology.Members[0].Address)
	topology.Members[0].Address = loopbackAddress(port)
	require.ErrorIs(t, topology.checkPortsFree(), ErrInUse)
}

func TestRejectsUnknownTopologyVersion(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "dev.json"), []byte(`{"version": 99}`), 0o600))
	_, err := DirLayout{RootDir: dir}.ReadTopology()
	require.ErrorIs(t, err, ErrDataDirUnusable)
}

func TestCertificateFailureSavesNoTopology(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(DirLayout{RootDir: dir}.CADir(), nil, 0o600))
	_, err := DirLayout{RootDir: dir}.Prepare(0, DefaultBasePorts())
	require.ErrorContains(t, err, "certificate authority")
	topology, err := DirLayout{RootDir: dir}.ReadTopology()
	require.NoError(t, err)
	assert.Nil(t, topology)
}

func TestPrepareClearsRedisAddresses(t *testing.T) {
	l := DirLayout{RootDir: t.TempDir()}
	topology, err := l.Prepare(2, BasePorts{ListenPort: 10_000 + rand.IntN(20_000), AdminPort: 10_000 + rand.IntN(20_000)})
	require.NoError(t, err)
	require.ErrorIs(t, l.AssignRedisAddresses(topology, netip.MustParseAddrPort(topology.Members[1].AdminAddress)), ErrInUse)
	require.NoError(t, l.AssignRedisAddresses(topology, netip.MustParseAddrPort("127.0.0.1:0")))
	topology, err = l.ReadTopology()
	require.NoError(t, err)
	require.Less(t, topology.Members[0].RedisAddress, topology.Members[1].RedisAddress)
	topology, err = l.Prepare(0, BasePorts{})
	require.NoError(t, err)
	require.Empty(t, topology.Members[0].RedisAddress)
}

func loopbackAddress(port int) string { return net.JoinHostPort(localhost, strconv.Itoa(port)) }

func TestPrepareRejectsADifferentHost(t *testing.T) {
	for _, tt := range []struct{ first, second, want string }{
		{"", "locks", "created without --insecure-host"},
		{"locks", "", "created with --insecure-host locks"},
		{"locks", "other", "created with --insecure-host locks"},
	} {
		dir := t.TempDir()
		_, err := DirLayout{RootDir: dir, AdvertiseHost: tt.first}.Prepare(1, DefaultBasePorts())
		require.NoError(t, err)
		_, err = DirLayout{RootDir: dir, AdvertiseHost: tt.second}.Prepare(1, DefaultBasePorts())
		require.ErrorIs(t, err, ErrDataDirUnusable)
		assert.ErrorContains(t, err, tt.want)
	}
}
