//go:build unix

package auditlog

import (
	"os"
	"strings"
	"time"

	"lockstep/nodes/audit"
)

// Archive moves the records of an earlier cluster, if there are any, to a subdirectory. It must be
// called before a new cluster applies its first entry. Positions start over, so the new records would
// otherwise be skipped as duplicates. A failure is only logged, because it must not stop the node.
func (l *Log) Archive() {
	l.searching <- struct{}{}
	defer func() { <-l.searching }()
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.files.noted.Index == 0 && l.last.Index == 0 {
		return
	}
	l.write(l.Take(audit.Batch{}, true /* last */))
	l.ResetPosition(l.cfg.Epoch)
	l.last = audit.Position{}
	directory := join(l.cfg.Directory, "until-"+time.Now().UTC().Format("20060102T150405Z"))
	if err := l.files.moveTo(directory); err != nil {
		l.logger.Error("failed to archive the audit log of an earlier cluster", "directory", directory, "reason", err)
		return
	}
	l.logger.Info("archived the audit log of an earlier cluster", "directory", directory)
}

// moveTo moves all records to a directory and starts an empty log. No search may be running.
func (f *files) moveTo(directory string) error {
	f.maintenance.Wait()
	entries, err := os.ReadDir(f.cfg.Directory)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return err
	}
	for _, entry := range entries {
		if name := entry.Name(); strings.HasPrefix(name, "audit.") {
			if err := os.Rename(join(f.cfg.Directory, name), join(directory, name)); err != nil {
				return err
			}
		}
	}
	f.index, f.noted = unpackedIndex{}, audit.Position{}
	if err := f.reopen(); err != nil {
		return err
	}
	return f.position.Truncate(0) // last, so that a call that a crash interrupts is repeated
}
