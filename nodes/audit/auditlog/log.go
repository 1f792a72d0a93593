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
	// Total limits the combined size of all files. Keep is the retention period.
	Total uint64
	Keep  time.Duration
	// MinFree is the disk space reserved for the Raft log. Audit records are dropped while less than this is free.
	MinFree uint64
}

const maxFile = 16 << 20

// fileSize returns the size at which the active file is rotated.
func (c *Config) fileSize() uint64 { return min(maxFile, c.Total/32) }

const (
	// linger is how long to wait for more records before writing a batch.
	linger = 100 * time.Millisecond
	// checkInterval is how often the log saves its position and checks for expired files.
	checkInterval = time.Second
	// searchTime limits how long a search waits to start, and how long it then scans. maxSearches limits
	// the number of running and waiting searches.
	searchTime  = time.Second
	maxSearches = 16
	// warnInterval is the minimum interval between write failure warnings.
	warnInterval = time.Minute
)

var errBusy = errors.New("too many concurrent searches; try again later")

// Log is a file-backed audit log. It collects records without blocking and writes them in the background.
type Log struct {
	*audit.Collector
	cfg    Config
	logger *slog.Logger
	files  *files

	// searching is a semaphore that allows one search at a time, because searches share the disk with Raft.
	searching chan struct{}
	searches  atomic.Int64
	stop      chan struct{}
	stopOnce  sync.Once
	written   sync.WaitGroup

	// thinned counts the rejection records that the collector has dropped. The counting mutex keeps it
	// consistent with Collector.Dropped.
	counting sync.Mutex
	thinned  uint64

	// writing guards the following fields, and writes to files.
	writing    sync.Mutex
	translator audit.Translator
	encoder    audit.Encoder
	// lines buffers unwritten records, and next is the position of the newest one. last is the position
	// of the last record on disk.
	lines      []byte
	waiting    uint64
	next, last audit.Position
	// lost is the number of records dropped since the last successful write. lostThrough is the position
	// of the newest dropped record.
	lost        uint64
	lostThrough audit.Position
	warned      time.Time
	// unwritten is the total number of records lost to write errors.
	unwritten atomic.Uint64
}

var _ audit.Log = (*Log)(nil)

// Open opens or creates an audit log and starts its writer. The caller must close it.
func Open(cfg Config, logger *slog.Logger) (*Log, error) {
	if err := os.MkdirAll(cfg.Directory, 0o700); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	stop := make(chan struct{})
	f, err := openFiles(cfg, stop)
	if err != nil {
		return nil, fmt.Errorf("audit log in %s: %w", cfg.Directory, err)
	}
	last, err := f.last()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("audit log in %s: %w", cfg.Directory, err), f.close())
	}
	f.reportUnsupported(logger)
	l := &Log{
		Collector: audit.NewCollector(cfg.Node, cfg.Epoch, last, f.through(), time.Now),
		cfg:       cfg, logger: logger, files: f, last: last,
		searching: make(chan struct{}, 1), stop: stop,
	}
	l.written.Go(l.run)
	return l, nil
}

// Close flushes pending records and closes the files.
func (l *Log) Close() error {
	l.stopOnce.Do(func() { close(l.stop) })
	l.written.Wait()
	return l.files.close()
}

// run writes batches until the log is closed.
func (l *Log) run() {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var batch audit.Batch
	for {
		stopped := false
		select {
		case <-l.Wake():
			select {
			case <-time.After(linger):
			case <-l.stop:
			}
		case <-ticker.C:
			l.writing.Lock()
			l.files.tidy()
			l.writing.Unlock()
		case <-l.stop:
			stopped = true
		}
		l.writing.Lock()
		batch = l.Take(batch, stopped)
		l.write(batch)
		l.writing.Unlock()
		if stopped {
			return
		}
	}
}

// write writes a batch. Records that cannot be written are counted and reported as a gap once the disk recovers.
func (l *Log) write(batch audit.Batch) {
	l.translator.Records(batch, func(r *audit.Record) {
		l.lines, l.waiting = l.encoder.AppendLine(l.lines, r), l.waiting+1
		l.next = r.Position
		if len(l.lines) >= writeBytes {
			l.flush()
		}
	})
	l.flush()
	l.files.note(batch.Through)
}

// writeBytes is the buffer size that triggers a flush.
const writeBytes = 64 << 10

// flush writes the buffered lines, preceded by a gap record if earlier writes failed.
func (l *Log) flush() {
	if l.waiting == 0 {
		return
	}
	err := l.files.ready()
	if err == nil && l.lost > 0 {
		after := l.last
		gap := audit.Record{
			Time: time.Now(), Action: audit.Gap, GapAfter: &after, LostRecords: l.lost, Reason: "failed to write records to disk",
			Position: l.lostThrough,
		}
		gap.Node, gap.Ordinal = l.cfg.Node, gap.Ordinal+1
		err = l.files.write(audit.AppendLine(nil, &gap))
		if err == nil {
			l.lost = 0
		}
	}
	if err == nil {
		err = l.files.write(l.lines)
	}
	if err == nil {
		l.last = l.next
	} else {
		l.lost, l.lostThrough = l.lost+l.waiting, l.next
		l.unwritten.Add(l.waiting)
		l.warn(err)
	}
	l.lines, l.waiting = l.lines[:0], 0
}

func (l *Log) warn(err error) {
	if now := time.Now(); now.Sub(l.warned) >= warnInterval {
		l.warned = now
		l.logger.Warn("failed to write audit records; locking is not affected", "directory", l.cfg.Directory, "lost", l.lost, "reason", err)
	}
}

// Note implements audit.Log.
func (l *Log) Note(r audit.Record) {
	l.counting.Lock()
	defer l.counting.Unlock()
	before := l.Dropped()
	l.Collector.Note(r)
	if (r.Action == audit.Rejected || r.Action == audit.ConnectionRejected) && l.Dropped() > before {
		l.thinned++
	}
}

// Lost implements audit.Log. It excludes rate-limited rejection records, because any client can
// trigger them and the audit log still records how many there were.
func (l *Log) Lost() uint64 {
	l.counting.Lock()
	defer l.counting.Unlock()
	return l.Dropped() - l.thinned + l.unwritten.Load()
}

// Search implements audit.Log. If it times out waiting for other searches, it returns an empty page
// with Next set, so that the caller retries instead of assuming that there are no records.
func (l *Log) Search(ctx context.Context, q audit.Query) (audit.Found, error) {
	others := l.searches.Add(1)
	defer l.searches.Add(-1)
	if others > maxSearches {
		return audit.Found{}, errBusy
	}
	limit := searchTime
	if q.Timeout > 0 {
		limit = min(limit, q.Timeout)
	}
	waitCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case l.searching <- struct{}{}:
		defer func() { <-l.searching }()
	case <-waitCtx.Done():
		return audit.Found{Next: q.Start()}, nil
	}
	ctx, end := context.WithTimeout(ctx, limit/time.Duration(others)) // concurrent searches share the time
	defer end()
	parts, done, err := l.files.parts(&q)
	if err != nil {
		return audit.Found{}, fmt.Errorf("audit log in %s: %w", l.cfg.Directory, err)
	}
	defer done()
	return audit.Search(ctx, q, parts)
}
