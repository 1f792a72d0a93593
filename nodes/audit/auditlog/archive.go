//go:build unix

package auditlog

import (
	"os"
	"strings"
	"time"

	"lockstep/nodes/audit"
)

// ArchivePreviousCluster moves the records of an earlier cluster, if there are any, to a subdirectory. It must be
// called before a new cluster applies its first entry. Positions start over, so the new records would
// otherwise be skipped as duplicates. A failure is only logged, because it must not stop the node.
func (l *Log) ArchivePreviousCluster() {
	l.searchSem <- struct{}{}
	defer func() { <-l.searchSem }()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.store.savedPosition.Index == 0 && l.lastWrittenPosition.Index == 0 {
		return
	}
	l.writeBatch(l.TakeBatch(audit.EventBatch{}, true /* last */))
	l.ResetPosition(l.cfg.Epoch)
	l.lastWrittenPosition = audit.Position{}
	directory := joinPath(l.cfg.Directory, "until-"+time.Now().UTC().Format("20060102T150405Z"))
	if err := l.store.moveRecordsTo(directory); err != nil {
		l.logger.Error("failed to archive the audit log of an earlier cluster", "directory", directory, "reason", err)
		return
	}
	l.logger.Info("archived the audit log of an earlier cluster", "directory", directory)
}

// moveRecordsTo moves all records to a directory and starts an empty log. No search may be running.
func (f *fileStore) moveRecordsTo(directory string) error {
	f.maintenanceWG.Wait()
	entries, err := os.ReadDir(f.cfg.Directory)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return err
	}
	for _, entry := range entries {
		if name := entry.Name(); strings.HasPrefix(name, "audit.") {
			if err := os.Rename(joinPath(f.cfg.Directory, name), joinPath(directory, name)); err != nil {
				return err
			}
		}
	}
	f.uncompressedBlockIndex, f.savedPosition = blockIndexCache{}, audit.Position{}
	if err := f.reopenActiveFile(); err != nil {
		return err
	}
	return f.positionFile.Truncate(0) // last, so that a call that a crash interrupts is repeated
}
