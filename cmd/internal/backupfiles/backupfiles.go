//go:build unix

package backupfiles

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/nodes/backup"
)

// FileExtension is the file extension for backups.
const FileExtension = ".backup"

const (
	// fileNameTimeLayout is the timestamp format used in file names. It sorts chronologically.
	fileNameTimeLayout = "20060102T150405Z"
	// tempFilePrefix marks temporary files, which are considered abandoned after tempFileMaxAge.
	tempFilePrefix = ".unfinished-"
	tempFileMaxAge = 24 * time.Hour
)

// ErrExists is returned by Save if the file exists and must not be replaced.
var ErrExists = errors.New("the file exists")

// ErrNoDirectory is returned by Save if the parent directory does not exist.
var ErrNoDirectory = errors.New("the directory does not exist")

// SavedFile describes a backup file that was written and verified.
type SavedFile struct {
	File         string        `json:"file"`
	SizeBytes    int64         `json:"bytes"`
	BackupHeader backup.Header `json:"backup"`
}

// FileName returns a backup's file name. A series is a set of backups that are rotated together.
func FileName(series string, at time.Time) string {
	return series + "-" + at.UTC().Format(fileNameTimeLayout) + FileExtension
}

// Save writes a backup to a temporary file, syncs and verifies it, and renames it. An incomplete backup never appears
// under the final name.
func Save(file string, replace bool, write func(io.Writer) error) (SavedFile, error) {
	if _, err := os.Lstat(file); err == nil && !replace {
		return SavedFile{}, fmt.Errorf("%w: %s", ErrExists, file)
	}
	return saveViaTempFile(file, write, func(temporary string) (string, error) { return file, moveToFinalName(temporary, file, replace) })
}

// AddToSeries saves a new backup in a series, using at as the timestamp in the file name. If that name is
// taken, the timestamp is advanced by one second until the name is unique.
func AddToSeries(directory, series string, at time.Time, write func(io.Writer) error) (SavedFile, error) {
	return saveViaTempFile(filepath.Join(directory, FileName(series, at)), write, func(temporary string) (file string, err error) {
		for next := at; ; next = next.Add(time.Second) {
			file = filepath.Join(directory, FileName(series, next))
			err = moveToFinalName(temporary, file, false /* replace */)
			if !errors.Is(err, ErrExists) {
				return file, err
			}
		}
	})
}

// saveViaTempFile writes a temporary file next to file, and calls rename to give it its final name.
func saveViaTempFile(file string, write func(io.Writer) error, rename func(temporary string) (string, error)) (SavedFile, error) {
	f, err := os.CreateTemp(filepath.Dir(file), tempFilePrefix+filepath.Base(file)+"-*") // only the owner can read it
	if errors.Is(err, fs.ErrNotExist) {
		return SavedFile{}, fmt.Errorf("%w: %s: create it first", ErrNoDirectory, filepath.Dir(file))
	}
	if err != nil {
		return SavedFile{}, err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // fails only if already renamed or the directory is unusable
	saved, err := writeAndVerify(f, write)
	err = errors.Join(err, f.Close())
	if err != nil {
		return SavedFile{}, err
	}
	saved.File, err = rename(f.Name())
	if err != nil {
		return SavedFile{}, err
	}
	return saved, syncDir(filepath.Dir(file))
}

// syncDir makes a new file name durable.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func moveToFinalName(temporary, file string, replace bool) error {
	if replace {
		return os.Rename(temporary, file)
	}
	err := os.Link(temporary, file) // unlike Rename, it never overwrites
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%w: %s", ErrExists, file)
	}
	if _, err := os.Lstat(file); err == nil { // some file systems do not support hard links
		return fmt.Errorf("%w: %s", ErrExists, file)
	}
	return os.Rename(temporary, file)
}

func writeAndVerify(f *os.File, write func(io.Writer) error) (saved SavedFile, err error) {
	buffered := bufio.NewWriterSize(f, 256<<10)
	if err := write(buffered); err != nil {
		return saved, err
	}
	if err := errors.Join(buffered.Flush(), f.Sync()); err != nil {
		return saved, err
	}
	saved.SizeBytes, err = f.Seek(0, io.SeekEnd)
	if err != nil {
		return saved, err
	}
	saved.BackupHeader, err = backup.Verify(io.NewSectionReader(f, 0, saved.SizeBytes))
	return saved, err
}

// ListSeries returns the backup files in a series and their timestamps, oldest first.
func ListSeries(directory, series string) (files []string, timestamps []time.Time, err error) {
	entries, err := os.ReadDir(directory) // sorted by name
	for _, e := range entries {
		if when, inSeries := parseFileTimestamp(e.Name(), series); inSeries && e.Type().IsRegular() {
			files, timestamps = append(files, filepath.Join(directory, e.Name())), append(timestamps, when)
		}
	}
	return files, timestamps, err
}

func parseFileTimestamp(name, series string) (time.Time, bool) {
	rest, hasPrefix := strings.CutPrefix(name, series+"-")
	text, hasSuffix := strings.CutSuffix(rest, FileExtension)
	at, err := time.Parse(fileNameTimeLayout, text)
	return at, hasPrefix && hasSuffix && err == nil
}

// ErrOtherCluster is returned by FindNewest if all backups are from other clusters.
var ErrOtherCluster = errors.New("the directory only has backups of other clusters")

// ErrMultipleClusters is returned by FindNewest if it cannot tell which cluster's backup is wanted.
var ErrMultipleClusters = errors.New("the directory has backups of several clusters")

// FindNewest returns a cluster's most recent backup in a directory across all series, based on the
// timestamp in the file name. Ties are broken by log index. cluster may be empty if all backups are
// from the same cluster.
func FindNewest(directory, cluster string) (file string, err error) {
	clusters := map[string]bool{}
	entries, err := os.ReadDir(directory)
	var latest time.Time
	for _, e := range entries {
		series := e.Name()[:max(0, len(e.Name())-len("-"+fileNameTimeLayout+FileExtension))]
		at, isBackupName := parseFileTimestamp(e.Name(), series)
		if !isBackupName || !e.Type().IsRegular() {
			continue
		}
		path := filepath.Join(directory, e.Name())
		h := peekHeader(path)
		if h.Cluster != "" {
			clusters[h.Cluster] = true
		}
		if cluster != "" && !mayBelongToCluster(cluster, e.Name(), h) {
			continue
		}
		if at.After(latest) || at.Equal(latest) && h.Index > peekHeader(file).Index {
			file, latest = path, at
		}
	}
	names := slices.Sorted(maps.Keys(clusters))
	switch {
	case err != nil:
		return "", err
	case cluster == "" && len(names) > 1:
		return "", fmt.Errorf("%s: %w, %q: specify a file", directory, ErrMultipleClusters, names)
	case file == "" && len(names) > 0:
		return "", fmt.Errorf("%s: %w: found %q, but the configuration is for %q", directory, ErrOtherCluster, names, cluster)
	case file == "":
		return "", fmt.Errorf("%s contains no backup files (expected names like orders-20260501T030000Z.backup)", directory)
	}
	return file, nil
}

// mayBelongToCluster reports whether a file could be a backup of the cluster. The name alone is ambiguous,
// because cluster names can contain dashes. The header alone may be damaged, and skipping such a file
// would silently restore older data.
func mayBelongToCluster(cluster, name string, h backup.Header) bool {
	return h.Cluster == cluster || strings.HasPrefix(name, cluster+"-") && !strings.HasPrefix(name, h.Cluster+"-")
}

// peekHeader returns as much of a backup's header as can be read, even if another version wrote it.
func peekHeader(file string) backup.Header {
	f, err := os.Open(file)
	if err != nil {
		return backup.Header{}
	}
	defer f.Close()
	h, _ := backup.ReadHeader(f)
	return h
}

// Prune removes all but the newest keep files in a series, along with abandoned temporary files. It ignores
// backups with a different cluster ID, because they may be the only copy of an earlier cluster's data.
func Prune(directory, series, clusterID string, keep int, now time.Time) (removed []string, err error) {
	files, _, err := ListSeries(directory, series)
	if err != nil {
		return nil, err
	}
	files = slices.DeleteFunc(files, func(file string) bool { return peekHeader(file).ClusterID != clusterID })
	removed = files[:max(0, len(files)-keep)]
	abandoned, err := filepath.Glob(filepath.Join(directory, tempFilePrefix+"*"))
	abandoned = slices.DeleteFunc(abandoned, func(file string) bool {
		info, err := os.Lstat(file)
		return !strings.HasPrefix(filepath.Base(file), tempFilePrefix+series+"-") || err != nil || now.Sub(info.ModTime()) < tempFileMaxAge
	})
	problems := []error{err}
	for _, file := range slices.Concat(removed, abandoned) {
		problems = append(problems, os.Remove(file))
	}
	return removed, errors.Join(problems...)
}
