package disk

import (
	"io"

	"github.com/hashicorp/raft"
)

// These wrappers keep store calls from returning to a dead process. The wrapped code sees errProcessExited and
// releases its locks, and the wrapper then terminates the goroutine.

var (
	_ raft.LogStore          = (*logWrapper)(nil)
	_ raft.MonotonicLogStore = (*logWrapper)(nil)
	_ raft.StableStore       = (*stableWrapper)(nil)
	_ raft.SnapshotStore     = (*snapshotWrapper)(nil)
	_ raft.SnapshotSink      = (*sinkWrapper)(nil)
)

// logStore is the interface that logWrapper requires of the underlying store.
type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
}

func runStoreValueCall[T any](h *Handle, call func() (T, error)) (T, error) {
	h.waitOrExitGoroutine()
	value, err := call()
	h.waitOrExitGoroutine()
	return value, err
}

func (h *Handle) runStoreCall(call func() error) error {
	h.waitOrExitGoroutine()
	err := call()
	h.waitOrExitGoroutine()
	return err
}

type logWrapper struct {
	handle *Handle
	inner  logStore
}

func (d *logWrapper) IsMonotonic() bool { return d.inner.IsMonotonic() }
func (d *logWrapper) FirstIndex() (uint64, error) {
	return runStoreValueCall(d.handle, d.inner.FirstIndex)
}
func (d *logWrapper) LastIndex() (uint64, error) {
	return runStoreValueCall(d.handle, d.inner.LastIndex)
}

func (d *logWrapper) GetLog(index uint64, e *raft.Log) error {
	return d.handle.runStoreCall(func() error { return d.inner.GetLog(index, e) })
}

func (d *logWrapper) StoreLog(e *raft.Log) error {
	return d.handle.runStoreCall(func() error { return d.inner.StoreLog(e) })
}

func (d *logWrapper) StoreLogs(entries []*raft.Log) error {
	return d.handle.runStoreCall(func() error { return d.inner.StoreLogs(entries) })
}

func (d *logWrapper) DeleteRange(first, last uint64) error {
	return d.handle.runStoreCall(func() error { return d.inner.DeleteRange(first, last) })
}

type stableWrapper struct {
	handle *Handle
	inner  raft.StableStore
}

func (d *stableWrapper) Set(key, value []byte) error {
	return d.handle.runStoreCall(func() error { return d.inner.Set(key, value) })
}

func (d *stableWrapper) Get(key []byte) ([]byte, error) {
	return runStoreValueCall(d.handle, func() ([]byte, error) { return d.inner.Get(key) })
}

func (d *stableWrapper) SetUint64(key []byte, value uint64) error {
	return d.handle.runStoreCall(func() error { return d.inner.SetUint64(key, value) })
}

func (d *stableWrapper) GetUint64(key []byte) (uint64, error) {
	return runStoreValueCall(d.handle, func() (uint64, error) { return d.inner.GetUint64(key) })
}

type snapshotWrapper struct {
	handle *Handle
	inner  raft.SnapshotStore
}

func (d *snapshotWrapper) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	return runStoreValueCall(d.handle, func() (raft.SnapshotSink, error) {
		sink, err := d.inner.Create(version, index, term, configuration, configurationIndex, trans)
		if err != nil {
			return nil, err
		}
		return &sinkWrapper{d.handle, sink}, nil
	})
}

func (d *snapshotWrapper) List() ([]*raft.SnapshotMeta, error) {
	return runStoreValueCall(d.handle, d.inner.List)
}

func (d *snapshotWrapper) Open(id string) (meta *raft.SnapshotMeta, data io.ReadCloser, err error) {
	d.handle.waitOrExitGoroutine()
	meta, data, err = d.inner.Open(id)
	d.handle.waitOrExitGoroutine()
	if err != nil {
		return nil, nil, err
	}
	return meta, &readerWrapper{d.handle, data}, nil
}

type sinkWrapper struct {
	handle *Handle
	inner  raft.SnapshotSink
}

func (d *sinkWrapper) ID() string    { return d.inner.ID() }
func (d *sinkWrapper) Close() error  { return d.handle.runStoreCall(d.inner.Close) }
func (d *sinkWrapper) Cancel() error { return d.handle.runStoreCall(d.inner.Cancel) }

func (d *sinkWrapper) Write(p []byte) (int, error) {
	return runStoreValueCall(d.handle, func() (int, error) { return d.inner.Write(p) })
}

type readerWrapper struct {
	handle *Handle
	inner  io.ReadCloser
}

func (d *readerWrapper) Close() error { return d.handle.runStoreCall(d.inner.Close) }

func (d *readerWrapper) Read(p []byte) (int, error) {
	return runStoreValueCall(d.handle, func() (int, error) { return d.inner.Read(p) })
}
