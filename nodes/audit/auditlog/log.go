//go:build unix

package auditlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/nodes/audit"
)

// Config configures a Log.
type Config struct {
	// Node is the node ID, and Epoch is the epoch of its data directory.
	Node  string
	Epoch uint64
	// Directory is the directory that contains the audit log files.
	Directory string
	// MaxTotalBytes limits the combined size of all files. Retention is how long records are kept.
	MaxTotalBytes uint64
	Retention     time.Duration
	// MinFreeBytes is the disk space reserved for the Raft log. Audit records are dropped while
	// less than this is free.
	MinFreeBytes uint64
}

const maxRotationBytes = 16 << 20

func (c *Config) rotationBytes() uint64 { return min(maxRotationBytes, c.MaxTotalBytes/32) }

const (
	// batchLingerDelay is how long to wait for more records before writing a batch.
	batchLingerDelay = 100 * time.Millisecond
	// housekeepingInterval is how often the log saves its position and checks for expired files.
	housekeepingInterval = time.Second
	// searchTimeout limits how long a search waits to start, and how long it then scans. maxPendingSearches limits
	// the number of running and waiting searches.
	searchTimeout        = time.Second
	maxPendingSearches   = 16
	writeWarningInterval = time.Minute
)

var errTooManySearches = errors.New("too many concurrent searches; try again later")

// Log is a file-backed audit log. It collects records without blocking and writes them in the background.
type Log struct {
	*audit.Collector
	cfg    Config
	logger *slog.Logger
	store  *fileStore

	// searchSem allows one search at a time, because searches share the disk with Raft.
	searchSem   chan struct{}
	searchCount atomic.Int64
	stopCh      chan struct{}
	stopOnce    sync.Once
	writerWG    sync.WaitGroup

	// dropCountMu keeps droppedRejections, the number of rejection records that the collector has
	// dropped, consistent with Collector.DroppedCount.
	dropCountMu       sync.Mutex
	droppedRejections uint64

	// writeMu guards the following fields, and writes to store.
	writeMu    sync.Mutex
	translator audit.EventTranslator
	encoder    audit.Encoder
	// bufferedLines holds unwritten records, and lastBufferedPosition is the position of the newest one.
	// lastWrittenPosition is the position of the last record on disk.
	bufferedLines                             []byte
	bufferedCount                             uint64
	lastBufferedPosition, lastWrittenPosition audit.Position
	// lastLostPosition is the position of the newest record dropped since the last successful write.
	recordsLostSinceWrite uint64
	lastLostPosition      audit.Position
	lastWarnAt            time.Time
	totalUnwrittenRecords atomic.Uint64
}

var _ audit.Log = (*Log)(nil)

// Open opens or creates an audit log and starts its writer. The caller must close it.
func Open(cfg Config, logger *slog.Logger) (*Log, error) {
	if err := os.MkdirAll(cfg.Directory, 0o700); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	stop := make(chan struct{})
	f, err := openFileStore(cfg, stop)
	if err != nil {
		return nil, fmt.Errorf("audit log in %s: %w", cfg.Directory, err)
	}
	last, err := f.lastRecordPosition()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("audit log in %s: %w", cfg.Directory, err), f.close())
	}
	f.logUnsupportedFiles(logger)
	l := &Log{
		Collector: audit.NewCollector(cfg.Node, cfg.Epoch, last, f.loadPosition(), time.Now),
		cfg:       cfg, logger: logger, store: f, lastWrittenPosition: last,
		searchSem: make(chan struct{}, 1), stopCh: stop,
	}
	l.writerWG.Go(l.runWriter)
	return l, nil
}

// Close flushes pending records and closes the files.
func (l *Log) Close() error {
	l.stopOnce.Do(func() { close(l.stopCh) })
	l.writerWG.Wait()
	return l.store.close()
}

func (l *Log) runWriter() {
	ticker := time.NewTicker(housekeepingInterval)
	defer ticker.Stop()
	var batch audit.EventBatch
	for {
		stopped := false
		select {
		case <-l.WakeCh():
			select {
			case <-time.After(batchLingerDelay):
			case <-l.stopCh:
			}
		case <-ticker.C:
			l.writeMu.Lock()
			l.store.maintainIfDue()
			l.writeMu.Unlock()
		case <-l.stopCh:
			stopped = true
		}
		l.writeMu.Lock()
		batch = l.TakeBatch(batch, stopped)
		l.writeBatch(batch)
		l.writeMu.Unlock()
		if stopped {
			return
		}
	}
}

// writeBatch writes a batch. Records that cannot be written are counted and reported as a gap once
// the disk recovers.
func (l *Log) writeBatch(batch audit.EventBatch) {
	l.translator.ForEachRecord(batch, func(r *audit.Record) {
		l.bufferedLines, l.bufferedCount = l.encoder.AppendLine(l.bufferedLines, r), l.bufferedCount+1
		l.lastBufferedPosition = r.Position
		if len(l.bufferedLines) >= flushThresholdBytes {
			l.flush()
		}
	})
	l.flush()
	l.store.savePosition(batch.LastAppliedPosition)
}

const flushThresholdBytes = 64 << 10

// flush writes the buffered lines, preceded by a gap record if earlier writes failed.
func (l *Log) flush() {
	if l.bufferedCount == 0 {
		return
	}
	err := l.store.prepareActiveFile()
	if err == nil && l.recordsLostSinceWrite > 0 {
		after := l.lastWrittenPosition
		gap := audit.Record{
			Time: time.Now(), Action: audit.ActionGap, GapAfterPosition: &after, LostRecords: l.recordsLostSinceWrite,
			Reason:   "failed to write records to disk",
			Position: l.lastLostPosition,
		}
		gap.Node, gap.Ordinal = l.cfg.Node, gap.Ordinal+1
		err = l.store.appendLines(audit.AppendLine(nil, &gap))
		if err == nil {
			l.recordsLostSinceWrite = 0
		}
	}
	if err == nil {
		err = l.store.appendLines(l.bufferedLines)
	}
	if err == nil {
		l.lastWrittenPosition = l.lastBufferedPosition
	} else {
		l.recordsLostSinceWrite, l.lastLostPosition = l.recordsLostSinceWrite+l.bufferedCount, l.lastBufferedPosition
		l.totalUnwrittenRecords.Add(l.bufferedCount)
		l.warnWriteFailure(err)
	}
	l.bufferedLines, l.bufferedCount = l.bufferedLines[:0], 0
}

func (l *Log) warnWriteFailure(err error) {
	if now := time.Now(); now.Sub(l.lastWarnAt) >= writeWarningInterval {
		l.lastWarnAt = now
		l.logger.Warn("failed to write audit records; locking is not affected", "directory",
			l.cfg.Directory, "lost", l.recordsLostSinceWrite, "reason", err)
	}
}

// AddRecord implements audit.Log.
func (l *Log) AddRecord(r audit.Record) {
	l.dropCountMu.Lock()
	defer l.dropCountMu.Unlock()
	before := l.DroppedCount()
	l.Collector.AddRecord(r)
	if (r.Action == audit.ActionRejected || r.Action == audit.ActionConnectionRejected) && l.DroppedCount() > before {
		l.droppedRejections++
	}
}

// LostRecords implements audit.Log. It excludes rate-limited rejection records, because any client can
// trigger them and the audit log still records how many there were.
func (l *Log) LostRecords() uint64 {
	l.dropCountMu.Lock()
	defer l.dropCountMu.Unlock()
	return l.DroppedCount() - l.droppedRejections + l.totalUnwrittenRecords.Load()
}

// Search implements audit.Log. If it times out waiting for other searches, it returns an empty page
// with NextPosition set, so that the caller retries instead of assuming that there are no records.
func (l *Log) Search(ctx context.Context, q audit.Query) (audit.SearchResult, error) {
	concurrent := l.searchCount.Add(1)
	defer l.searchCount.Add(-1)
	if concurrent > maxPendingSearches {
		return audit.SearchResult{}, errTooManySearches
	}
	limit := searchTimeout
	if q.Timeout > 0 {
		limit = min(limit, q.Timeout)
	}
	waitCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case l.searchSem <- struct{}{}:
		defer func() { <-l.searchSem }()
	case <-waitCtx.Done():
		return audit.SearchResult{NextPosition: q.StartPosition()}, nil
	}
	ctx, end := context.WithTimeout(ctx, limit/time.Duration(concurrent)) // concurrent searches share the time
	defer end()
	chunks, done, err := l.store.candidateChunks(&q)
	if err != nil {
		return audit.SearchResult{}, fmt.Errorf("audit log in %s: %w", l.cfg.Directory, err)
	}
	defer done()
	return audit.Search(ctx, q, chunks)
}
