package raftwire

import (
	"errors"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

// haltRecorder records calls to Halt, which simulates a crash by terminating the calling goroutine.
type haltRecorder struct {
	mu          sync.Mutex
	reasons     []string
	firstHaltCh chan struct{}
}

func newHaltRecorder() *haltRecorder { return &haltRecorder{firstHaltCh: make(chan struct{})} }

func (h *haltRecorder) halt(reason error) {
	h.mu.Lock()
	h.reasons = append(h.reasons, reason.Error())
	if len(h.reasons) == 1 {
		close(h.firstHaltCh)
	}
	h.mu.Unlock()
	runtime.Goexit()
}

func (h *haltRecorder) firstReason() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.reasons) == 0 {
		return ""
	}
	return h.reasons[0]
}

// mustHalt requires that f halts with a reason that contains text.
func mustHalt(t *testing.T, h *haltRecorder, text string, f func()) {
	t.Helper()
	returned := false
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
		returned = true
	}()
	<-done
	require.False(t, returned, "the call returned although it should have halted")
	require.Contains(t, h.firstReason(), text)
}

func mustNotHalt(t *testing.T, h *haltRecorder, f func()) {
	t.Helper()
	returned := false
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
		returned = true
	}()
	<-done
	require.True(t, returned, "halted: %s", h.firstReason())
}

func newTestGuard(h *haltRecorder) *storeFailureGuard {
	return &storeFailureGuard{clock: clockwork.NewRealClock(), operationTimeout: time.Minute, halt: h.halt}
}

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// waitTimeout and pollInterval are the timeout and the polling interval for events on other goroutines.
const (
	waitTimeout  = 20 * time.Second
	pollInterval = 2 * time.Millisecond
)

var errDisk = errors.New("input/output error")

// faultyLogStore has hooks that make calls fail or block. Calls with a nil hook are passed through.
type faultyLogStore struct {
	raft.LogStore
	onStore, onGet, onFirstOrLastIndex, onDelete func() error
}

func runHook(f func() error) error {
	if f == nil {
		return nil
	}
	return f()
}

func (s *faultyLogStore) IsMonotonic() bool { return true }

func (s *faultyLogStore) FirstIndex() (uint64, error) {
	if err := runHook(s.onFirstOrLastIndex); err != nil {
		return 0, err
	}
	return s.LogStore.FirstIndex()
}

func (s *faultyLogStore) LastIndex() (uint64, error) {
	if err := runHook(s.onFirstOrLastIndex); err != nil {
		return 0, err
	}
	return s.LogStore.LastIndex()
}

func (s *faultyLogStore) GetLog(index uint64, e *raft.Log) error {
	if err := runHook(s.onGet); err != nil {
		return err
	}
	return s.LogStore.GetLog(index, e)
}

func (s *faultyLogStore) StoreLogs(entries []*raft.Log) error {
	if err := runHook(s.onStore); err != nil {
		return err
	}
	return s.LogStore.StoreLogs(entries)
}

func (s *faultyLogStore) DeleteRange(first, last uint64) error {
	if err := runHook(s.onDelete); err != nil {
		return err
	}
	return s.LogStore.DeleteRange(first, last)
}

type faultyStableStore struct {
	raft.StableStore
	onSet       func(key string) error
	writtenKeys sync.Map
}

func (s *faultyStableStore) Set(key, value []byte) error {
	s.writtenKeys.Store(string(key), true)
	if s.onSet != nil {
		if err := s.onSet(string(key)); err != nil {
			return err
		}
	}
	return s.StableStore.Set(key, value)
}

type faultySnapshotStore struct {
	raft.SnapshotStore
	onCreate, onWrite, onClose, onList, onOpen func() error
}

func (s *faultySnapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := runHook(s.onCreate); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, c, ci, trans)
	return &faultySnapshotSink{sink, s}, err
}

func (s *faultySnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if err := runHook(s.onList); err != nil {
		return nil, err
	}
	return s.SnapshotStore.List()
}

func (s *faultySnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := runHook(s.onOpen); err != nil {
		return nil, nil, err
	}
	return s.SnapshotStore.Open(id)
}

type faultySnapshotSink struct {
	raft.SnapshotSink
	store *faultySnapshotStore
}

func (s *faultySnapshotSink) Write(p []byte) (int, error) {
	if err := runHook(s.store.onWrite); err != nil {
		return 0, err
	}
	return s.SnapshotSink.Write(p)
}

func (s *faultySnapshotSink) Close() error {
	if err := runHook(s.store.onClose); err != nil {
		return err
	}
	return s.SnapshotSink.Close()
}

func failWithDiskError() error { return errDisk }
