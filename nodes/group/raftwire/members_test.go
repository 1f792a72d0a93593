package raftwire

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestMemberAddressEncoding(t *testing.T) {
	for encoded, want := range map[string]Server{
		"10.0.0.1:7411":          {},
		"10.0.0.1:7411#6b1f":     {DiskID: "6b1f"},
		"10.0.0.1:7411#+":        {IsJoining: true},
		"10.0.0.1:7411#6b1f+":    {DiskID: "6b1f", IsJoining: true},
		"10.0.0.1:7411#+=n3":     {IsJoining: true, ReplacesNode: "n3"},
		"10.0.0.1:7411#6b1f+=n3": {DiskID: "6b1f", IsJoining: true, ReplacesNode: "n3"},
		"10.0.0.1:7411#6b1f=a+b": {DiskID: "6b1f", ReplacesNode: "a+b"},
	} {
		want.Node, want.Address = "n1", "10.0.0.1:7411"
		assert.Equal(t, encoded, string(want.encodeAddress()))
		assert.Equal(t, want, decodeServer(raft.Server{ID: "n1", Address: raft.ServerAddress(encoded), Suffrage: raft.Nonvoter}))
	}
}

// Any member decoded from a configuration must survive a round trip.
func FuzzMember(f *testing.F) {
	f.Add("10.0.0.1:7411#6b1f+=n3")
	f.Fuzz(func(t *testing.T, encoded string) {
		once := decodeServer(raft.Server{ID: "n1", Address: raft.ServerAddress(encoded)})
		require.Equal(t, once, decodeServer(raft.Server{ID: "n1", Address: once.encodeAddress()}))
	})
}
