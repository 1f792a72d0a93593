//go:build unix

package control

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Variable is the environment variable that holds the path of a process's page.
const Variable = "LOCKSTEP_CONTROL"

// Page holds the settings of one process. One process writes it, and any number of processes read
// it. Each read returns a consistent snapshot. Methods may be called from any goroutine, but
// setters must not run concurrently.
type Page struct {
	path  string
	words *[wordCount]atomic.Int64
	bytes []byte
}

// Clock describes the clocks of a process. All times except Wall count from the start of the run.
type Clock struct {
	// The monotonic clock showed Mono at true time Since. From then on it runs at Rate, in parts
	// per million of true time.
	Since, Mono time.Duration
	Rate        int64
	// Ahead is the lead of the clock that includes suspension over the monotonic clock.
	Ahead time.Duration
	// Wall is what the wall clock would have shown at the start of the run, since 1970.
	Wall time.Duration
}

// Disk describes the disk faults of a process. The zero Disk is healthy.
type Disk struct {
	// SyncDelay is added to each sync.
	SyncDelay time.Duration
	// With Stall, disk operations never return. With FailSyncs, every sync fails. With Full, no
	// file can be created or extended.
	Stall, FailSyncs, Full bool
}

// The indexes of a page's words.
const (
	wordVersion = iota // odd during a write
	wordBegan
	wordSince
	wordMono
	wordRate
	wordAhead
	wordWall
	wordSyncDelay
	wordDisk
	wordCount
)

const (
	bitStall = 1 << iota
	bitFailSyncs
	bitFull
)

const pageBytes = wordCount * 8

// ErrPage is returned by Open if the file is not a page.
var ErrPage = errors.New("control: the file is no page")

// Now reads a clock that all processes of this machine share and that cannot be set.
func Now() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic("control: no monotonic clock: " + err.Error())
	}
	return time.Duration(now.Nano())
}

// Create creates the page of a process in a new file, with accurate clocks and a healthy disk.
// began is the start of the run, as returned by Now.
func Create(path string, began time.Duration, clock Clock) (*Page, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	defer f.Close()
	if err := f.Truncate(pageBytes); err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	p, err := mapped(f, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		return nil, err
	}
	p.words[wordBegan].Store(int64(began))
	p.SetClock(func(time.Duration, Clock) Clock { return clock })
	return p, nil
}

// Open maps the page of a process read-only.
func Open(path string) (*Page, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	if info.Size() != pageBytes {
		return nil, fmt.Errorf("%w: %s", ErrPage, path)
	}
	return mapped(f, unix.PROT_READ)
}

// Mine opens this process's page. It returns nil if the environment names none.
func Mine() (*Page, error) {
	path := os.Getenv(Variable)
	if path == "" {
		return nil, nil //nolint:nilnil // documented: nil means no page
	}
	return Open(path)
}

func mapped(f *os.File, protection int) (*Page, error) {
	bytes, err := unix.Mmap(int(f.Fd()), 0, pageBytes, protection, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("control: map %s: %w", f.Name(), err)
	}
	// The kernel maps whole pages, so the first byte is aligned.
	return &Page{path: f.Name(), bytes: bytes, words: (*[wordCount]atomic.Int64)(unsafe.Pointer(&bytes[0]))}, nil
}

// Close unmaps the page, which must not be used afterwards.
func (p *Page) Close() error { return unix.Munmap(p.bytes) }

// Path returns the path of the page's file.
func (p *Page) Path() string { return p.path }

// True returns the true time since the start of the run.
func (p *Page) True() time.Duration { return Now() - time.Duration(p.words[wordBegan].Load()) }

// Clock returns the clock settings and the true time at which they were read.
func (p *Page) Clock() (now time.Duration, c Clock) {
	p.reading(func() {
		c = p.clock()
		now = p.True()
	})
	return now, c
}

func (p *Page) clock() Clock {
	return Clock{
		Since: p.duration(wordSince), Mono: p.duration(wordMono), Rate: p.words[wordRate].Load(),
		Ahead: p.duration(wordAhead), Wall: p.duration(wordWall),
	}
}

// SetClock replaces the clock settings with the result of change, which gets the true time and the
// previous settings. No reader pairs the previous settings with a later time.
func (p *Page) SetClock(change func(now time.Duration, before Clock) Clock) {
	p.writing(func() {
		c := change(p.True(), p.clock())
		p.words[wordSince].Store(int64(c.Since))
		p.words[wordMono].Store(int64(c.Mono))
		p.words[wordRate].Store(c.Rate)
		p.words[wordAhead].Store(int64(c.Ahead))
		p.words[wordWall].Store(int64(c.Wall))
	})
}

// Disk returns the disk settings.
func (p *Page) Disk() (d Disk) {
	p.reading(func() {
		bits := p.words[wordDisk].Load()
		d = Disk{
			SyncDelay: p.duration(wordSyncDelay), Stall: bits&bitStall != 0,
			FailSyncs: bits&bitFailSyncs != 0, Full: bits&bitFull != 0,
		}
	})
	return d
}

// SetDisk replaces the disk settings.
func (p *Page) SetDisk(d Disk) {
	var bits int64
	for bit, set := range map[int64]bool{bitStall: d.Stall, bitFailSyncs: d.FailSyncs, bitFull: d.Full} {
		if set {
			bits |= bit
		}
	}
	p.writing(func() {
		p.words[wordSyncDelay].Store(int64(d.SyncDelay))
		p.words[wordDisk].Store(bits)
	})
}

func (p *Page) duration(word int) time.Duration { return time.Duration(p.words[word].Load()) }

func (p *Page) writing(do func()) {
	p.words[wordVersion].Add(1)
	do()
	p.words[wordVersion].Add(1)
}

// reading repeats do until no write overlapped it.
func (p *Page) reading(do func()) {
	for {
		version := p.words[wordVersion].Load()
		if version%2 == 0 {
			if do(); p.words[wordVersion].Load() == version {
				return
			}
		}
		runtime.Gosched()
	}
}
