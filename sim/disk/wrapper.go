package disk

import (
	"io"

	"github.com/hashicorp/raft"
)

// These wrappers keep store calls from returning to a dead process. The wrapped code sees errProcessExited and
// releases its locks, and the wrapper then terminates the goroutine.

var (
	_ raft.LogStore          = (*logStoreWrapper)(nil)
	_ raft.MonotonicLogStore = (*logStoreWrapper)(nil)
	_ raft.StableStore       = (*stableStoreWrapper)(nil)
	_ raft.SnapshotStore     = (*snapshotStoreWrapper)(nil)
	_ raft.SnapshotSink      = (*snapshotSinkWrapper)(nil)
)

type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
}

func runStoreCallWithResult[T any](h *ProcessHandle, call func() (T, error)) (T, error) {
	h.waitOrExitGoroutine()
	value, err := call()
	h.waitOrExitGoroutine()
	return value, err
}

func (h *ProcessHandle) runStoreCall(call func() error) error {
	h.waitOrExitGoroutine()
	err := call()
	h.waitOrExitGoroutine()
	return err
}

type logStoreWrapper struct {
	handle *ProcessHandle
	inner  logStore
}

func (w *logStoreWrapper) IsMonotonic() bool { return w.inner.IsMonotonic() }
func (w *logStoreWrapper) FirstIndex() (uint64, error) {
	return runStoreCallWithResult(w.handle, w.inner.FirstIndex)
}

func (w *logStoreWrapper) LastIndex() (uint64, error) {
	return runStoreCallWithResult(w.handle, w.inner.LastIndex)
}

func (w *logStoreWrapper) GetLog(index uint64, e *raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.GetLog(index, e) })
}

func (w *logStoreWrapper) StoreLog(e *raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.StoreLog(e) })
}

func (w *logStoreWrapper) StoreLogs(entries []*raft.Log) error {
	return w.handle.runStoreCall(func() error { return w.inner.StoreLogs(entries) })
}

func (w *logStoreWrapper) DeleteRange(first, last uint64) error {
	return w.handle.runStoreCall(func() error { return w.inner.DeleteRange(first, last) })
}

type stableStoreWrapper struct {
	handle *ProcessHandle
	inner  raft.StableStore
}

func (w *stableStoreWrapper) Set(key, value []byte) error {
	return w.handle.runStoreCall(func() error { return w.inner.Set(key, value) })
}

func (w *stableStoreWrapper) Get(key []byte) ([]byte, error) {
	return runStoreCallWithResult(w.handle, func() ([]byte, error) { return w.inner.Get(key) })
}

func (w *stableStoreWrapper) SetUint64(key []byte, value uint64) error {
	return w.handle.runStoreCall(func() error { return w.inner.SetUint64(key, value) })
}

func (w *stableStoreWrapper) GetUint64(key []byte) (uint64, error) {
	return runStoreCallWithResult(w.handle, func() (uint64, error) { return w.inner.GetUint64(key) })
}

type snapshotStoreWrapper struct {
	handle *ProcessHandle
	inner  raft.SnapshotStore
}

func (w *snapshotStoreWrapper) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	return runStoreCallWithResult(w.handle, func() (raft.SnapshotSink, error) {
		sink, err := w.inner.Create(version, index, term, configuration, configurationIndex, trans)
		if err != nil {
			return nil, err
		}
		return &snapshotSinkWrapper{w.handle, sink}, nil
	})
}

func (w *snapshotStoreWrapper) List() ([]*raft.SnapshotMeta, error) {
	return runStoreCallWithResult(w.handle, w.inner.List)
}

func (w *snapshotStoreWrapper) Open(id string) (meta *raft.SnapshotMeta, data io.ReadCloser, err error) {
	w.handle.waitOrExitGoroutine()
	meta, data, err = w.inner.Open(id)
	w.handle.waitOrExitGoroutine()
	if err != nil {
		return nil, nil, err
	}
	return meta, &snapshotReaderWrapper{w.handle, data}, nil
}

type snapshotSinkWrapper struct {
	handle *ProcessHandle
	inner  raft.SnapshotSink
}

func (w *snapshotSinkWrapper) ID() string    { return w.inner.ID() }
func (w *snapshotSinkWrapper) Close() error  { return w.handle.runStoreCall(w.inner.Close) }
func (w *snapshotSinkWrapper) Cancel() error { return w.handle.runStoreCall(w.inner.Cancel) }

func (w *snapshotSinkWrapper) Write(p []byte) (int, error) {
	return runStoreCallWithResult(w.handle, func() (int, error) { return w.inner.Write(p) })
}

type snapshotReaderWrapper struct {
	handle *ProcessHandle
	inner  io.ReadCloser
}

func (w *snapshotReaderWrapper) Close() error { return w.handle.runStoreCall(w.inner.Close) }

func (w *snapshotReaderWrapper) Read(p []byte) (int, error) {
	return runStoreCallWithResult(w.handle, func() (int, error) { return w.inner.Read(p) })
}
