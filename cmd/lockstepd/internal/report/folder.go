package report

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const (
	// maxSaved and maxSavedBytes bound the reports in a folder. A new one displaces the oldest.
	maxSaved      = 10
	maxSavedBytes = 32 << 20
	timeInName    = "20060102T150405Z"
)

var savedName = regexp.MustCompile(`^(\d{8}T\d{6}Z)-(\w+)\.zip$`)

// Folder keeps the reports that alerts have caused. It leaves other files alone.
type Folder struct {
	// Path is created when it is first needed.
	Path string
	// Free returns the free bytes of the disk. A report is saved only if MinFree of them remain.
	Free    func() (uint64, error)
	MinFree uint64
}

// savedReport is a file in a Folder.
type savedReport struct {
	name, alert string
	at          time.Time
	bytes       int64
}

// list returns the reports, newest first.
func (f Folder) list() (reports []savedReport) {
	entries, _ := os.ReadDir(f.Path) // save reports a folder that cannot be used
	for _, entry := range slices.Backward(entries) {
		m := savedName.FindStringSubmatch(entry.Name())
		if info, err := entry.Info(); m != nil && err == nil && info.Mode().IsRegular() {
			at, _ := time.Parse(timeInName, m[1]) // an invalid date counts as old
			reports = append(reports, savedReport{entry.Name(), m[2], at, info.Size()})
		}
	}
	return reports
}

// hasRecent reports whether an alert has caused a report within savePause, perhaps before a restart.
func (f Folder) hasRecent(alert string) bool {
	return slices.ContainsFunc(f.list(), func(s savedReport) bool { return s.alert == alert && time.Since(s.at).Abs() < savePause })
}

// all yields the names and contents of the reports that can be read.
func (f Folder) all() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var bytes int64
		for _, s := range f.list() {
			bytes += s.bytes
			if bytes > maxSavedBytes {
				return
			}
			if report, err := os.ReadFile(filepath.Join(f.Path, s.name)); err == nil && !yield(s.name, report) {
				return
			}
		}
	}
}

// save adds a report. It does not sync, because the log needs the disk, which may be the cause of the alert.
func (f Folder) save(alert string, report []byte) (file string, err error) {
	free, err := f.Free()
	if err != nil {
		return "", err
	}
	if free < f.MinFree+uint64(len(report)) {
		return "", fmt.Errorf("the disk has only %d MiB free", free>>20)
	}
	if err := f.makeRoom(int64(len(report))); err != nil {
		return "", err
	}
	unfinished := filepath.Join(f.Path, "unfinished")
	defer os.Remove(unfinished)
	if err := os.WriteFile(unfinished, report, 0o600); err != nil {
		return "", err
	}
	file = filepath.Join(f.Path, time.Now().UTC().Format(timeInName)+"-"+alert+".zip")
	return file, os.Rename(unfinished, file)
}

func (f Folder) makeRoom(bytes int64) error {
	for i, s := range f.list() {
		bytes += s.bytes
		if i+1 < maxSaved && bytes <= maxSavedBytes {
			continue
		}
		if err := os.Remove(filepath.Join(f.Path, s.name)); err != nil {
			return err
		}
	}
	return os.MkdirAll(f.Path, 0o700)
}
