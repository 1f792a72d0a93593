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
	// tidyEvery is how often old files are looked at.
	tidyEvery = time.Minute
	// clockTrust is how long the process must have run before it deletes files because of their age. A machine
	// may start with a wrong clock.
	clockTrust = time.Hour
	// maxUnpacked is how many finished files may wait to be packed.
	maxUnpacked = 2
)

// rotatedName matches the names of finished files. Their numbers rise, so their order does not depend on a clock. A file
// that replaces several has the first and the last of their numbers.
var rotatedName = regexp.MustCompile(`^audit\.(?:(\d{6,})-)?(\d{6,})\.log(\.gz)?$`)

type rotatedFile struct {
	name        string
	first, last int
	size        int64
	at          time.Time
	// summary is set by summarized. It is nil if the file is not packed, is damaged, or has another format.
	*summary
}

// rotated lists the finished files, the oldest first. It deletes those whose records another file has, which a crash can
// leave. Only the goroutine of maintain may call it without mu.
func (f *files) rotated() ([]rotatedFile, error) {
	entries, err := os.ReadDir(f.cfg.Directory)
	if err != nil {
		return nil, err
	}
	var all []rotatedFile
	for _, e := range entries {
		m := rotatedName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		info, err := e.Info()
		last, wrong := strconv.Atoi(m[2])
		if err != nil || wrong != nil {
			continue // it has just been deleted, or is not ours
		}
		o := rotatedFile{name: e.Name(), first: last, last: last, size: info.Size(), at: info.ModTime()}
		if m[1] != "" {
			o.first, _ = strconv.Atoi(m[1])
		}
		all = append(all, o)
	}
	slices.SortFunc(all, func(a, b rotatedFile) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.last, a.last), strings.Compare(b.name, a.name))
	})
	through := 0
	return slices.DeleteFunc(all, func(o rotatedFile) bool {
		if o.last <= through {
			os.Remove(join(f.cfg.Directory, o.name))
			return true
		}
		through = o.last
		return false
	}), nil
}

// summarized adds their summaries to finished files.
func (f *files) summarized(old []rotatedFile) []rotatedFile {
	for i := range old {
		if file, err := os.Open(join(f.cfg.Directory, old[i].name)); err == nil {
			old[i].summary = summaryOf(file)
			file.Close()
		}
	}
	return old
}

// parts returns what may have what a query selects, as it is now. The caller must call done when it has read it.
func (f *files) parts(q *audit.Query) (parts audit.Parts, done func(), err error) {
	opened, err := f.openAll()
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
		text.Grow(blockBytes + audit.MaxLine)
		for i, file := range slices.Backward(opened) {
			if s := summaryOf(file); i > 0 && s != nil && !s.mayHave(q) {
				continue
			}
			for k, b := range slices.Backward(f.blocksOf(file)) {
				limit := int64(maxFileBytes)
				if !b.mayHave(q) {
					if i+k > 0 {
						continue
					}
					limit = 2 * audit.MaxLine // the first record says where the log begins
				}
				text.Reset()
				b.read(&text, limit)
				f.index.learn(&b, text.Bytes())
				if !yield(text.Bytes(), nil) {
					return
				}
			}
		}
	}, done, nil
}

// openAll opens all files, the oldest first. Then it does not matter whether they are replaced or deleted.
func (f *files) openAll() (opened []*os.File, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old, err := f.rotated()
	if err != nil {
		return nil, err
	}
	for _, o := range append(old, rotatedFile{name: current}) {
		file, err := os.Open(join(f.cfg.Directory, o.name))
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

// tidy looks after the old files now and then.
func (f *files) tidy() {
	if time.Since(f.tidied) >= tidyEvery {
		f.tidied = time.Now()
		f.maintain()
	}
}

// maintain packs finished files and removes what is too old or too much, on its own goroutine. A failure is harmless: the
// next call tries again.
func (f *files) maintain() {
	if f.maintaining.Swap(true) {
		return
	}
	f.maintenance.Go(func() {
		defer f.maintaining.Store(false)
		err := f.packAll()
		if err == nil {
			err = f.share()
		}
		if err != nil && !errors.Is(err, errStopped) {
			f.prune(f.cfg.Total)
		}
	})
}

// packAll packs the finished files, and deletes those that are too old.
func (f *files) packAll() error {
	old, err := f.rotated()
	if err != nil {
		return err
	}
	for _, o := range slices.Backward(old) { // the latest are searched first
		switch {
		case time.Since(f.begun) >= clockTrust && time.Since(o.at) > f.cfg.Keep:
			err = f.replace([]rotatedFile{o}, nil)
		case o.size == 0:
		case !strings.HasSuffix(o.name, packed):
			err = f.packNew(o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *files) packNew(o rotatedFile) error {
	file, err := os.Open(join(f.cfg.Directory, o.name))
	if err != nil {
		return err
	}
	defer file.Close()
	return f.replace([]rotatedFile{o}, file)
}

// reportUnsupported logs an error for each packed file without a valid summary. Such a file must not keep the node from starting.
func (f *files) reportUnsupported(logger *slog.Logger) {
	old, _ := f.rotated() // Open has just listed them
	for _, o := range f.summarized(old) {
		if strings.HasSuffix(o.name, packed) && o.summary == nil {
			logger.Error("an audit file is damaged or has an unsupported format; it slows searches and escapes the size limit: move it away",
				"file", join(f.cfg.Directory, o.name))
		}
	}
}

// prune deletes the oldest files until the rest is small enough.
func (f *files) prune(limit uint64) {
	old, err := f.rotated()
	if err != nil {
		return
	}
	total := f.cfg.fileSize() // the current file
	for _, o := range slices.Backward(old) {
		total += uint64(o.size)
		if total > limit {
			_ = f.replace([]rotatedFile{o}, nil) // the next call tries again
		}
	}
}

// read returns the lines of a finished file. The end of a damaged file is missing. An error means that the file may
// still be whole.
func (f *files) read(o rotatedFile) ([]byte, error) {
	file, err := os.Open(join(f.cfg.Directory, o.name))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(unpacked(o.name, file))
	if errors.As(err, new(*fs.PathError)) {
		return nil, err
	}
	return text, nil
}

// replace replaces adjacent files by one packed file with these lines. If lines is nil, it deletes the files.
func (f *files) replace(old []rotatedFile, lines io.Reader) error {
	from, to := old[0], old[len(old)-1]
	name := fmt.Sprintf("audit.%06d.log", to.last)
	if from.first < to.last {
		name = fmt.Sprintf("audit.%06d-%06d.log", from.first, to.last)
	}
	name += packed
	half := join(f.cfg.Directory, name+".tmp")
	defer os.Remove(half) // unless it has its final name
	if lines != nil {
		if err := f.pack(half, lines); err != nil {
			return err
		}
		_ = os.Chtimes(half, to.at, to.at) // its age counts from its last record
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if lines != nil {
		if err := os.Rename(half, join(f.cfg.Directory, name)); err != nil {
			return err
		}
	}
	for _, o := range old {
		if o.name == name && lines != nil {
			continue
		}
		if err := os.Remove(join(f.cfg.Directory, o.name)); err != nil {
			return err
		}
	}
	return nil
}
