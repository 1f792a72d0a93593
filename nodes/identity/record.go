package identity

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"lockstep/nodes/group/raftwire"
)

// Keys under which a node stores its identity next to Raft's state.
const (
	diskIdentityKey   = "identity"
	peerDiskStatesKey = "memories"
)

type diskIdentity struct {
	// DiskID is a random ID assigned when the disk is initialized.
	DiskID string `json:"disk"`
	// ClusterID is the ID of the cluster that the disk belongs to. It is empty until the disk joins
	// or forms a cluster, and never changes afterwards.
	ClusterID string `json:"cluster,omitempty"`
	// InitialMembers lists the cluster's initial members. It is empty on nodes that were added later.
	InitialMembers []initialMember `json:"initial_members,omitempty"`
	// StartCount counts how many times the node has started from this disk and then contacted a peer.
	// NoPeerContact is true until the current process contacts one. Starts without any contact are not
	// counted, so that a stale copy cannot catch up with the original's count by restarting in isolation.
	StartCount    uint64 `json:"start_count"`
	NoPeerContact bool   `json:"no_peer_contact,omitempty"`
	// RestoreQuorum is the number of voters that a restored cluster needs before it starts serving. It is reset
	// to 0 once reached.
	RestoreQuorum int `json:"restore_quorum,omitempty"`
	// Recovery is set if the cluster was recovered from this disk alone.
	Recovery *SingleNodeRecovery `json:"recovery,omitempty"`
	// DisabledReason, if set, is the reason this disk was permanently disabled.
	DisabledReason string `json:"disabled_reason,omitempty"`
	// RolledBack is set along with DisabledReason if the disk is missing acknowledged data.
	RolledBack bool `json:"rolled_back,omitempty"`
	// Address is the address that the node advertised at its last start.
	Address string `json:"address,omitempty"`
	// OldAddress is the address in the log, while the node is asking to change it to Address.
	OldAddress string `json:"old_address,omitempty"`
}

type initialMember struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	DiskID  string `json:"disk"`
}

// peerDiskState is the last known state of a peer's disk. StartCount, Term and AckedIndex never
// decrease on an intact disk.
type peerDiskState struct {
	DiskID     string `json:"disk"`
	StartCount uint64 `json:"start_count"`
	ProcessID  uint64 `json:"process_id"`
	Term       uint64 `json:"term"`
	// AckedIndex is the index of the last committed entry that the disk acknowledged.
	AckedIndex uint64 `json:"acked_index"`
}

// randomID returns 128 random bits in hexadecimal.
func randomID(r *rand.Rand) string { return fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64()) }

// deriveClusterID derives a cluster ID from the name, epoch and initial members. It is unique because the
// members' disk IDs are random.
func deriveClusterID(name string, epoch uint64, charter []initialMember) string {
	encoded, err := json.Marshal(struct {
		Name    string
		Epoch   uint64
		Members []initialMember
	}{name, epoch, charter})
	if err != nil {
		panic(err) // encoding strings and numbers cannot fail
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:16])
}

// loadJSON reads a stored value into v, and reports whether the key exists.
func loadJSON(raft Raft, key string, v any) (bool, error) {
	data, err := raft.LoadLocalValue(key)
	if err != nil || data == nil {
		return false, err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return false, fmt.Errorf("identity: %s is %w: %w", key, raftwire.ErrCorrupt, err)
	}
	return true, nil
}

func saveJSON(raft Raft, key string, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // encoding strings and numbers cannot fail
	}
	raft.SaveLocalValue(key, data)
}

func (i diskIdentity) initialServers() []raftwire.Server {
	var servers []raftwire.Server
	for _, m := range i.InitialMembers {
		servers = append(servers, raftwire.Server{Node: m.Node, Address: m.Address, DiskID: m.DiskID, IsVoter: true})
	}
	return servers
}

// sortedMembers converts list to a sorted slice of members with no disk IDs.
func sortedMembers(list map[string]string) []initialMember {
	var members []initialMember
	for node, address := range maps.All(list) {
		members = append(members, initialMember{Node: node, Address: address})
	}
	slices.SortFunc(members, func(a, b initialMember) int { return cmp.Compare(a.Node, b.Node) })
	return members
}
