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
	// Node and Epoch identify the node and its data.
	Node  string
	Epoch uint64
	// Directory holds the files.
	Directory string
	// Total bounds the size of all files, and Keep their age.
	Total uint64
	Keep  time.Duration
	// MinFree is the free space on the disk below which the log writes nothing. The log of the service needs
	// that space.
	MinFree uint64
}

// maxFile is the largest size of a file.
const maxFile = 16 << 20

// fileSize returns the size at which a new file begins.
func (c *Config) fileSize() uint64 { return min(maxFile, c.Total/32) }

const (
	// linger is how long records wait for more before they are written.
	linger = 100 * time.Millisecond
	// checkInterval is how often the log notes how far the node has received, and looks for files that are too old.
	checkInterval = time.Second
	// searchTime bounds one page of a search, and the time for which it waits for others. maxSearches bounds those that wait.
	searchTime  = time.Second
	maxSearches = 16
	// warnInterval is the shortest time between two warnings about the disk.
	warnInterval = time.Minute
)

// errBusy means that too many clients search the audit log.
var errBusy = errors.New("other searches are running: try again")

// Log is an audit log in files. It collects records without waiting, and writes them on its own
// goroutine.
type Log struct {
	*audit.Collector
	cfg    Config
	logger *slog.Logger
	files  *files

	// searching holds an element while a search runs: searches share the disk with the service.
	searching chan struct{}
	searches  atomic.Int64
	stop      chan struct{}
	stopOnce  sync.Once
	written   sync.WaitGroup

	// thinned counts the rejections that the collector has left out. counting keeps it in step with the collector's count.
	counting sync.Mutex
	thinned  uint64

	// These belong to the writing goroutine.
	translator audit.Translator
	encoder    audit.Encoder
	// lines holds waiting records, and next is the position of the latest. last is the position of the last record in the
	// file.
	lines      []byte
	waiting    uint64
	next, last audit.Position
	// lost counts the records after last that could not be written, and lostThrough is the last of them.
	lost        uint64
	lostThrough audit.Position
	warned      time.Time
	// unwritten is the sum of all that were lost.
	unwritten atomic.Uint64
}

var _ audit.Log = (*Log)(nil)

// Open opens or creates an audit log and starts to write it. The caller must close it.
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

// Close writes what was collected and closes the files.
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
			l.files.tidy()
		case <-l.stop:
			stopped = true
		}
		batch = l.Take(batch, stopped)
		l.write(batch)
		if stopped {
			return
		}
	}
}

// write writes a batch. It never fails: what cannot be written is counted, and reported when the disk takes
// records again.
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

// writeBytes is how much is written at once.
const writeBytes = 64 << 10

// flush writes the waiting lines. Before them, it reports the records that were lost.
func (l *Log) flush() {
	if l.waiting == 0 {
		return
	}
	err := l.files.ready()
	if err == nil && l.lost > 0 {
		after := l.last
		gap := audit.Record{
			Time: time.Now(), Action: audit.Gap, After: &after, Lost: l.lost, Reason: "they could not be written to disk", Position: l.lostThrough,
		}
		gap.Node, gap.N = l.cfg.Node, gap.N+1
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
		l.logger.Warn("the audit log has a gap; the service is not affected", "directory", l.cfg.Directory, "lost", l.lost, "reason", err)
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

// Lost implements audit.Log. Rejections that came too fast are not a loss: anybody can cause them, and the log counts them.
func (l *Log) Lost() uint64 {
	l.counting.Lock()
	defer l.counting.Unlock()
	return l.Dropped() - l.thinned + l.unwritten.Load()
}

// Search implements audit.Log. It either makes progress or reports that it has not started, so a busy log never looks
// empty.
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
