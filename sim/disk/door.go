package disk

import (
	"io"

	"github.com/hashicorp/raft"
)

// The doors wrap the stores of a process. After the process has ended, code inside the doors gets
// errEnded, so that it releases its locks and writes nothing. At the door the calling goroutine
// then ends.

var (
	_ raft.LogStore          = (*logDoor)(nil)
	_ raft.MonotonicLogStore = (*logDoor)(nil)
	_ raft.StableStore       = (*stableDoor)(nil)
	_ raft.SnapshotStore     = (*snapshotDoor)(nil)
	_ raft.SnapshotSink      = (*sinkDoor)(nil)
)

// logStore is the log behind a door.
type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
}

// through executes a call of the process.
func through[T any](l *Life, call func() (T, error)) (T, error) {
	l.check()
	value, err := call()
	l.check()
	return value, err
}

func (l *Life) do(call func() error) error {
	l.check()
	err := call()
	l.check()
	return err
}

type logDoor struct {
	life  *Life
	inner logStore
}

func (d *logDoor) IsMonotonic() bool           { return d.inner.IsMonotonic() }
func (d *logDoor) FirstIndex() (uint64, error) { return through(d.life, d.inner.FirstIndex) }
func (d *logDoor) LastIndex() (uint64, error)  { return through(d.life, d.inner.LastIndex) }

func (d *logDoor) GetLog(index uint64, e *raft.Log) error {
	return d.life.do(func() error { return d.inner.GetLog(index, e) })
}

func (d *logDoor) StoreLog(e *raft.Log) error {
	return d.life.do(func() error { return d.inner.StoreLog(e) })
}

func (d *logDoor) StoreLogs(entries []*raft.Log) error {
	return d.life.do(func() error { return d.inner.StoreLogs(entries) })
}

func (d *logDoor) DeleteRange(first, last uint64) error {
	return d.life.do(func() error { return d.inner.DeleteRange(first, last) })
}

type stableDoor struct {
	life  *Life
	inner raft.StableStore
}

func (d *stableDoor) Set(key, value []byte) error {
	return d.life.do(func() error { return d.inner.Set(key, value) })
}

func (d *stableDoor) Get(key []byte) ([]byte, error) {
	return through(d.life, func() ([]byte, error) { return d.inner.Get(key) })
}

func (d *stableDoor) SetUint64(key []byte, value uint64) error {
	return d.life.do(func() error { return d.inner.SetUint64(key, value) })
}

func (d *stableDoor) GetUint64(key []byte) (uint64, error) {
	return through(d.life, func() (uint64, error) { return d.inner.GetUint64(key) })
}

type snapshotDoor struct {
	life  *Life
	inner raft.SnapshotStore
}

func (d *snapshotDoor) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	return through(d.life, func() (raft.SnapshotSink, error) {
		sink, err := d.inner.Create(version, index, term, configuration, configurationIndex, trans)
		if err != nil {
			return nil, err
		}
		return &sinkDoor{d.life, sink}, nil
	})
}

func (d *snapshotDoor) List() ([]*raft.SnapshotMeta, error) {
	return through(d.life, d.inner.List)
}

func (d *snapshotDoor) Open(id string) (meta *raft.SnapshotMeta, data io.ReadCloser, err error) {
	d.life.check()
	meta, data, err = d.inner.Open(id)
	d.life.check()
	if err != nil {
		return nil, nil, err
	}
	return meta, &readDoor{d.life, data}, nil
}

type sinkDoor struct {
	life  *Life
	inner raft.SnapshotSink
}

func (d *sinkDoor) ID() string    { return d.inner.ID() }
func (d *sinkDoor) Close() error  { return d.life.do(d.inner.Close) }
func (d *sinkDoor) Cancel() error { return d.life.do(d.inner.Cancel) }

func (d *sinkDoor) Write(p []byte) (int, error) {
	return through(d.life, func() (int, error) { return d.inner.Write(p) })
}

type readDoor struct {
	life  *Life
	inner io.ReadCloser
}

func (d *readDoor) Close() error { return d.life.do(d.inner.Close) }

func (d *readDoor) Read(p []byte) (int, error) {
	return through(d.life, func() (int, error) { return d.inner.Read(p) })
}
