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

func (w *logWrapper) IsMonotonic() bool { return w.inner.IsMonotonic() }
func (w *logWrapper) FirstIndex() (uint64, error) {
	return runStoreValueCall(w.handle, w.inner.FirstIndex)
}

func (w *logWrapper) LastIndex() (uint64, error) {
	return runStoreValueCall(w.handle, w.inner.LastIndex)
}

func (w *logWrapper) GetLog(index uint64, e *raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.GetLog(index, e) })
}

func (w *logWrapper) StoreLog(e *raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.StoreLog(e) })
}

func (w *logWrapper) StoreLogs(entries []*raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.StoreLogs(entries) })
}

func (w *logWrapper) DeleteRange(first, last uint64) error {
	return w.handle.runStoreCall(func() error { return w.inner.DeleteRange(first, last) })
}

type stableWrapper struct {
	handle *Handle
	inner  raft.StableStore
}

func (w *stableWrapper) Set(key, value []byte) error {
	return w.handle.runStoreCall(func() error { return w.inner.Set(key, value) })
}

func (w *stableWrapper) Get(key []byte) ([]byte, error) {
	return runStoreValueCall(w.handle, func() ([]byte, error) { return w.inner.Get(key) })
}

func (w *stableWrapper) SetUint64(key []byte, value uint64) error {
	return w.handle.runStoreCall(func() error { return w.inner.SetUint64(key, value) })
}

func (w *stableWrapper) GetUint64(key []byte) (uint64, error) {
	return runStoreValueCall(w.handle, func() (uint64, error) { return w.inner.GetUint64(key) })
}

type snapshotWrapper struct {
	handle *Handle
	inner  raft.SnapshotStore
}

func (w *snapshotWrapper) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	return runStoreValueCall(w.handle, func() (raft.SnapshotSink, error) {
		sink, err := w.inner.Create(version, index, term, configuration, configurationIndex, trans)
		if err != nil {
			return nil, err
		}
		return &sinkWrapper{w.handle, sink}, nil
	})
}

func (w *snapshotWrapper) List() ([]*raft.SnapshotMeta, error) {
	return runStoreValueCall(w.handle, w.inner.List)
}

func (w *snapshotWrapper) Open(id string) (meta *raft.SnapshotMeta, data io.ReadCloser, err error) {
	w.handle.waitOrExitGoroutine()
	meta, data, err = w.inner.Open(id)
	w.handle.waitOrExitGoroutine()
	if err != nil {
		return nil, nil, err
	}
	return meta, &readerWrapper{w.handle, data}, nil
}

type sinkWrapper struct {
	handle *Handle
	inner  raft.SnapshotSink
}

func (w *sinkWrapper) ID() string    { return w.inner.ID() }
func (w *sinkWrapper) Close() error  { return w.handle.runStoreCall(w.inner.Close) }
func (w *sinkWrapper) Cancel() error { return w.handle.runStoreCall(w.inner.Cancel) }

func (w *sinkWrapper) Write(p []byte) (int, error) {
	return runStoreValueCall(w.handle, func() (int, error) { return w.inner.Write(p) })
}

type readerWrapper struct {
	handle *Handle
	inner  io.ReadCloser
}

func (w *readerWrapper) Close() error { return w.handle.runStoreCall(w.inner.Close) }

func (w *readerWrapper) Read(p []byte) (int, error) {
	return runStoreValueCall(w.handle, func() (int, error) { return w.inner.Read(p) })
}
