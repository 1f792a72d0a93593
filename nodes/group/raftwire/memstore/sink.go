package memstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

var errFinished = errors.New("memstore: the snapshot is finished")

// Create begins a snapshot.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.disk.Ready(); err != nil {
		return nil, err
	}
	return &sink{disk: s.disk, snapshot: &Snapshot{Meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%020d-%020d", index, term), Index: index, Term: term,
		Configuration: configuration.Clone(), ConfigurationIndex: configurationIndex,
	}}}, nil
}

// sink is a snapshot being written. It simulates a file without a name, so a crash removes it.
type sink struct {
	disk     Disk
	snapshot *Snapshot
	ended    bool
}

// ID returns the name of the snapshot.
func (k *sink) ID() string { return k.snapshot.Meta.ID }

// Write appends to the snapshot.
func (k *sink) Write(p []byte) (int, error) {
	if k.ended {
		return 0, errFinished
	}
	if err := k.disk.Ready(); err != nil {
		return 0, err
	}
	if err := k.disk.Occupy(int64(len(p))); err != nil {
		return 0, err
	}
	k.snapshot.Data = append(k.snapshot.Data, p...)
	return len(p), nil
}

// Close makes the bytes durable, and then publishes the snapshot.
func (k *sink) Close() error {
	if k.ended {
		return nil
	}
	if err := k.disk.Sync(); err != nil {
		return errors.Join(err, k.Cancel())
	}
	k.ended = true
	k.snapshot.Meta.Size, k.snapshot.sum = int64(len(k.snapshot.Data)), checksum(k.snapshot.Data)
	return k.disk.Write(&Publish{k.snapshot})
}

// Cancel discards the snapshot.
func (k *sink) Cancel() error {
	if k.ended {
		return nil
	}
	k.ended = true
	return k.disk.Occupy(-int64(len(k.snapshot.Data)))
}
