package raftwire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"lockstep/nodes/snapshotfile"
)

// The functions in this file read and write the stores of a node that is not running.

// InitialState is the initial state of a node that starts from a snapshot instead of an empty log.
type InitialState struct {
	// Index and Term identify the last entry included in Image.
	Index, Term uint64
	Servers     []Server
	Image       SnapshotImage
	// StableValues holds the initial key-value pairs for Raft.LoadLocalValue.
	StableValues map[string][]byte
}

// Write writes the state to empty stores. The result is incomplete if Write returns an error.
func (s InitialState) Write(stores Stores) error {
	last, err := stores.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	kept, err := stores.Snapshots.List()
	if err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	if last > 0 || len(kept) > 0 {
		return ErrAlreadyBootstrapped
	}
	put := func(key string, value []byte) {
		if err == nil {
			err = stores.Stable.Set([]byte(key), addValueTrailer(key, value))
		}
	}
	put(keyCurrentTerm, binary.BigEndian.AppendUint64(nil, s.Term))
	for key, value := range s.StableValues {
		put(localKeyPrefix+key, value)
	}
	if err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	sink, err := stores.Snapshots.Create(raft.SnapshotVersionMax, s.Index, s.Term, encodeConfiguration(s.Servers), s.Index, nil)
	if err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	if err := snapshotfile.Write(sink, s.Index, s.Term, s.Image); err != nil {
		return errors.Join(fmt.Errorf("raftwire: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("raftwire: %w", err)
	}
	return nil
}

// StoppedNodeState describes a stopped node's final log position and membership.
type StoppedNodeState struct {
	// Index and Term identify the last entry. SnapshotIndex is the index of the newest snapshot.
	Index, Term, SnapshotIndex uint64
	Servers                    []Server
}

// ReplayStores restores a stopped node's newest snapshot and applies its entire log. This may include
// uncommitted entries, which cannot be identified offline; any leader elected with this log would
// commit them too. It returns ErrLogGap if entries are missing between the snapshot and the log.
func ReplayStores(stores Stores, machine StateMachine) (StoppedNodeState, error) {
	var end StoppedNodeState
	kept, err := stores.Snapshots.List()
	if err != nil {
		return StoppedNodeState{}, fmt.Errorf("raftwire: %w", err)
	}
	if len(kept) > 0 {
		meta, source, err := stores.Snapshots.Open(kept[0].ID)
		if err != nil {
			return StoppedNodeState{}, fmt.Errorf("raftwire: %w", err)
		}
		defer source.Close()
		if err := snapshotfile.Read(source, machine.Restore); err != nil {
			return StoppedNodeState{}, err
		}
		end = StoppedNodeState{Index: meta.Index, Term: meta.Term, SnapshotIndex: meta.Index, Servers: decodeServers(meta.Configuration)}
	}
	first, err := stores.Log.FirstIndex()
	if err != nil {
		return StoppedNodeState{}, fmt.Errorf("raftwire: %w", err)
	}
	last, err := stores.Log.LastIndex()
	if err != nil {
		return StoppedNodeState{}, fmt.Errorf("raftwire: %w", err)
	}
	if last > 0 && first > end.Index+1 {
		return StoppedNodeState{}, fmt.Errorf("%w: the log starts at index %d but the latest snapshot ends at %d", ErrLogGap, first, end.Index)
	}
	// Ignore a stale log that conflicts with the snapshot; see reconcileLogWithSnapshot.
	if end.Index > 0 && first <= end.Index && last >= end.Index {
		e, err := readEntry(stores.Log, end.Index)
		if err != nil {
			return StoppedNodeState{}, err
		}
		if e.Term != end.Term {
			return end, nil
		}
	}
	for index := end.Index + 1; index <= last; index++ {
		e, err := readEntry(stores.Log, index)
		if err != nil {
			return StoppedNodeState{}, err
		}
		end.Index, end.Term = e.Index, e.Term
		switch e.Type { //nolint:exhaustive // the other types do not reach the machine
		case raft.LogCommand:
			machine.Apply(e.Index, e.Term, e.Data)
		case raft.LogConfiguration:
			end.Servers = decodeServers(raft.DecodeConfiguration(e.Data))
			machine.ApplyConfiguration(e.Index)
		}
	}
	return end, nil
}

func readEntry(log raft.LogStore, index uint64) (*raft.Log, error) {
	e := new(raft.Log)
	if err := log.GetLog(index, e); err != nil {
		return nil, fmt.Errorf("raftwire: %w %d: %w", ErrReadEntry, index, err)
	}
	if err := verifyAndStripEntryTrailer(e, index); err != nil {
		return nil, fmt.Errorf("raftwire: entry %d is %w", index, err)
	}
	return e, nil
}

func encodeConfiguration(servers []Server) raft.Configuration {
	var c raft.Configuration
	for _, s := range servers {
		suffrage := raft.Nonvoter
		if s.IsVoter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(s.Node), Address: s.encodeAddress()})
	}
	return c
}

func decodeServers(c raft.Configuration) []Server {
	var all []Server
	for _, s := range c.Servers {
		all = append(all, decodeServer(s))
	}
	return all
}
