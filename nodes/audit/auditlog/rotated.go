//go:build unix

package auditlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/nodes/audit"
)

const (
	maintenanceInterval = time.Minute
	// minUptimeForFileExpiry is the minimum uptime before expired files are deleted, because a machine may boot with
	// the wrong time.
	minUptimeForFileExpiry = time.Hour
	maxUncompressedFiles   = 2
)

// rotatedNameRegexp matches rotated file names. They use sequence numbers so that ordering does not depend
// on the clock. A merged file is named after the range that it replaces.
var rotatedNameRegexp = regexp.MustCompile(`^audit\.(?:(\d{6,})-)?(\d{6,})\.log(\.gz)?$`)

type rotatedFile struct {
	name                        string
	firstSequence, lastSequence int
	size                        int64
	modTime                     time.Time
	// fileSummary is loaded by fileStore.loadSummaries. It is nil if the file is uncompressed, corrupt or in an
	// unsupported format.
	*fileSummary
}

// listRotatedFiles lists the rotated files, oldest first, and deletes any duplicates left by a crash. Callers
// other than the maintenance goroutine must hold mu.
func (f *fileStore) listRotatedFiles() ([]rotatedFile, error) {
	entries, err := os.ReadDir(f.cfg.Directory)
	if err != nil {
		return nil, err
	}
	var all []rotatedFile
	for _, e := range entries {
		m := rotatedNameRegexp.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		info, err := e.Info()
		last, parseErr := strconv.Atoi(m[2])
		if err != nil || parseErr != nil {
			continue // it has just been deleted, or is not ours
		}
		o := rotatedFile{name: e.Name(), firstSequence: last, lastSequence: last, size: info.Size(), modTime: info.ModTime()}
		if m[1] != "" {
			o.firstSequence, _ = strconv.Atoi(m[1])
		}
		all = append(all, o)
	}
	slices.SortFunc(all, func(a, b rotatedFile) int {
		return cmp.Or(cmp.Compare(a.firstSequence, b.firstSequence), cmp.Compare(b.lastSequence, a.lastSequence), strings.Compare(b.name, a.name))
	})
	through := 0
	return slices.DeleteFunc(all, func(o rotatedFile) bool {
		if o.lastSequence <= through {
			os.Remove(joinPath(f.cfg.Directory, o.name))
			return true
		}
		through = o.lastSequence
		return false
	}), nil
}

func (f *fileStore) loadSummaries(old []rotatedFile) []rotatedFile {
	for i := range old {
		if file, err := os.Open(joinPath(f.cfg.Directory, old[i].name)); err == nil {
			old[i].fileSummary = readFileSummary(file)
			file.Close()
		}
	}
	return old
}

// candidateChunks returns an iterator over the blocks that could match q. The caller must call done when finished.
func (f *fileStore) candidateChunks(q *audit.Query) (chunks audit.ChunkSeq, done func(), err error) {
	opened, err := f.openAllFiles()
	done = func() {
		for _, file := range opened {
			file.Close()
		}
	}
	if err != nil {
		done()
		return nil, nil, err
	}
	return func(yield func([]byte, error) bool) {
		var text bytes.Buffer
		text.Grow(maxBlockBytes + audit.MaxLineBytes)
		for i, file := range slices.Backward(opened) {
			if s := readFileSummary(file); i > 0 && s != nil && !s.mayMatch(q) {
				continue
			}
			for k, b := range slices.Backward(f.listBlocks(file)) {
				limit := int64(maxSearchedFileBytes)
				if !b.mayMatch(q) {
					if i+k > 0 {
						continue
					}
					limit = 2 * audit.MaxLineBytes // only read the first record, to find the start of the log
				}
				text.Reset()
				b.readInto(&text, limit)
				f.uncompressedBlockIndex.addBlock(&b, text.Bytes())
				if !yield(text.Bytes(), nil) {
					return
				}
			}
		}
	}, done, nil
}

// openAllFiles opens all files, oldest first, so that a search is unaffected by later renames and deletions.
func (f *fileStore) openAllFiles() (opened []*os.File, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old, err := f.listRotatedFiles()
	if err != nil {
		return nil, err
	}
	for _, o := range append(old, rotatedFile{name: activeFileName}) {
		file, err := os.Open(joinPath(f.cfg.Directory, o.name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return opened, err
		}
		opened = append(opened, file)
	}
	return opened, nil
}

func (f *fileStore) maintainIfDue() {
	if time.Since(f.lastMaintenanceAt) >= maintenanceInterval {
		f.lastMaintenanceAt = time.Now()
		f.startMaintenance()
	}
}

// startMaintenance compresses rotated files and enforces the age and size limits in the background. Failed
// work is retried on the next call.
func (f *fileStore) startMaintenance() {
	if f.isMaintenanceRunning.Swap(true) {
		return
	}
	f.maintenanceWG.Go(func() {
		defer f.isMaintenanceRunning.Store(false)
		err := f.compressAndExpireFiles()
		if err == nil {
			err = f.enforceSizeLimit()
		}
		if err != nil && !errors.Is(err, errLogClosing) {
			f.deleteOldestFiles(f.cfg.MaxTotalBytes)
		}
	})
}

func (f *fileStore) compressAndExpireFiles() error {
	old, err := f.listRotatedFiles()
	if err != nil {
		return err
	}
	for _, o := range slices.Backward(old) { // the newest files are searched first
		switch {
		case time.Since(f.startedAt) >= minUptimeForFileExpiry && time.Since(o.modTime) > f.cfg.Retention:
			err = f.replaceFiles([]rotatedFile{o}, nil)
		case o.size == 0:
		case !strings.HasSuffix(o.name, compressedSuffix):
			err = f.compressRotatedFile(o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *fileStore) compressRotatedFile(o rotatedFile) error {
	file, err := os.Open(joinPath(f.cfg.Directory, o.name))
	if err != nil {
		return err
	}
	defer file.Close()
	return f.replaceFiles([]rotatedFile{o}, file)
}

// logUnsupportedFiles logs an error for each compressed file without a valid summary. Such a file
// must not keep the node from starting.
func (f *fileStore) logUnsupportedFiles(logger *slog.Logger) {
	old, _ := f.listRotatedFiles() // Open has just made the same call successfully
	for _, o := range f.loadSummaries(old) {
		if strings.HasSuffix(o.name, compressedSuffix) && o.fileSummary == nil {
			logger.Error("audit file is corrupt or in an unsupported format; move it elsewhere, as it slows searches and bypasses the size limit",
				"file", joinPath(f.cfg.Directory, o.name))
		}
	}
}

func (f *fileStore) deleteOldestFiles(limit uint64) {
	old, err := f.listRotatedFiles()
	if err != nil {
		return
	}
	total := f.cfg.rotationBytes() // reserve space for the active file
	for _, o := range slices.Backward(old) {
		total += uint64(o.size)
		if total > limit {
			_ = f.replaceFiles([]rotatedFile{o}, nil) // the next call tries again
		}
	}
}

// readRotatedFile returns the contents of a rotated file, up to any corruption. It only fails on I/O errors, in
// which case the file may still be intact.
func (f *fileStore) readRotatedFile(o rotatedFile) ([]byte, error) {
	file, err := os.Open(joinPath(f.cfg.Directory, o.name))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(newDecompressingReader(o.name, file))
	if errors.As(err, new(*fs.PathError)) {
		return nil, err
	}
	return text, nil
}

// replaceFiles replaces adjacent files with a single compressed file containing lines. If lines is nil, it just
// deletes them.
func (f *fileStore) replaceFiles(old []rotatedFile, lines io.Reader) error {
	from, to := old[0], old[len(old)-1]
	name := fmt.Sprintf("audit.%06d.log", to.lastSequence)
	if from.firstSequence < to.lastSequence {
		name = fmt.Sprintf("audit.%06d-%06d.log", from.firstSequence, to.lastSequence)
	}
	name += compressedSuffix
	tempFile := joinPath(f.cfg.Directory, name+".tmp")
	defer os.Remove(tempFile) // no-op after a successful rename
	if lines != nil {
		if err := f.writeCompressedFile(tempFile, lines); err != nil {
			return err
		}
		_ = os.Chtimes(tempFile, to.modTime, to.modTime) // retention is measured from the last record
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if lines != nil {
		if err := os.Rename(tempFile, joinPath(f.cfg.Directory, name)); err != nil {
			return err
		}
	}
	for _, o := range old {
		if o.name == name && lines != nil {
			continue
		}
		if err := os.Remove(joinPath(f.cfg.Directory, o.name)); err != nil {
			return err
		}
	}
	return nil
}
