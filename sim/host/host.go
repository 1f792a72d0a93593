package host

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"
)

const (
	// tick is the virtual time that passes with each reading of the clock, so that a loop that
	// polls the clock terminates.
	tick = 100 * time.Nanosecond
	// dawn is the clock's reading when a world begins.
	dawn = int64(time.Second)
	// epoch is the wall clock's reading at dawn, in seconds since 1970.
	epoch = 1_767_225_600
	// pageBytes is the size of a WebAssembly memory page.
	pageBytes = 64 << 10
	// maxMemory bounds a guest's memory, in bytes.
	maxMemory = 2 << 30
)

// ErrCrashed means that a guest did not exit by itself with status 0.
var ErrCrashed = errors.New("host: the guest crashed")

// ErrStopped is returned by Run if its context ended before the guest.
var ErrStopped = errors.New("host: the guest was stopped")

// Host is a compiled guest that can be run any number of times. Run may be called from any
// goroutine; each run occupies one core.
type Host struct {
	runtime wazero.Runtime
	cache   wazero.CompilationCache
	module  wazero.CompiledModule
}

// CacheDir returns the user's directory for compiled guests, or "" if the user has no cache directory.
func CacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "lockstep-sim")
}

// New compiles a guest. cacheDir keeps compiled guests between processes. If it is empty, the cache is in memory only.
func New(ctx context.Context, guest []byte, cacheDir string) (*Host, error) {
	cache := wazero.NewCompilationCache()
	if cacheDir != "" {
		var err error
		if cache, err = wazero.NewCompilationCacheWithDir(cacheDir); err != nil {
			return nil, fmt.Errorf("host: the cache in %s: %w", cacheDir, err)
		}
	}
	h := &Host{cache: cache}
	h.runtime = wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig().
		WithCompilationCache(cache).
		WithMemoryLimitPages(maxMemory/pageBytes))
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, h.runtime); err != nil {
		return nil, errors.Join(fmt.Errorf("host: %w", err), h.Close())
	}
	var err error
	// Compilation takes most of the time before the first run.
	compiling := experimental.WithCompilationWorkers(ctx, runtime.GOMAXPROCS(0))
	if h.module, err = h.runtime.CompileModule(compiling, guest); err != nil {
		return nil, errors.Join(fmt.Errorf("host: compile the guest: %w", err), h.Close())
	}
	return h, nil
}

// Close stops all runs.
func (h *Host) Close() error {
	err := h.runtime.Close(context.Background())
	return errors.Join(err, h.cache.Close(context.Background()))
}

// Run is the input of a guest.
type Run struct {
	Seed  uint64
	Args  []string
	Stdin io.Reader
	// Stdout receives the guest's output, Stderr its log. The digest covers Stdout.
	Stdout, Stderr io.Writer
}

// Outcome is the result of a run.
type Outcome struct {
	// Digest is the hash of the guest's standard output.
	Digest [sha256.Size]byte
	// Virtual is the virtual time that passed in the guest.
	Virtual time.Duration
}

// Run runs the guest once. If the guest exits with a status other than 0, Run returns the Outcome
// so far and an error that wraps ErrCrashed.
func (h *Host) Run(ctx context.Context, r Run) (Outcome, error) {
	w := &world{now: dawn, over: ctx.Done()}
	sum := sha256.New()
	cfg := wazero.NewModuleConfig().
		WithName("").
		WithArgs(append([]string{"guest"}, r.Args...)...).
		WithStdin(r.Stdin).WithStdout(io.MultiWriter(sum, cmp.Or(r.Stdout, io.Discard))).WithStderr(r.Stderr).
		WithRandSource(rand.NewChaCha8(key(r.Seed))).
		WithNanotime(w.nanotime, sys.ClockResolution(1)).
		WithWalltime(w.walltime, sys.ClockResolution(1)).
		WithNanosleep(w.nanosleep)
	ctx, free := withMemory(ctx)
	defer free()
	module, err := h.runtime.InstantiateModule(ctx, h.module, cfg)
	if module != nil {
		defer module.Close(context.Background())
	}
	o := Outcome{Virtual: time.Duration(w.now - dawn)}
	sum.Sum(o.Digest[:0])
	var exit *sys.ExitError
	switch {
	case ctx.Err() != nil:
		return o, fmt.Errorf("%w: %w", ErrStopped, context.Cause(ctx))
	case errors.As(err, &exit) && exit.ExitCode() == 0, err == nil:
		return o, nil
	case errors.As(err, &exit):
		return o, fmt.Errorf("%w: exit status %d", ErrCrashed, exit.ExitCode())
	default:
		return o, fmt.Errorf("%w: %w", ErrCrashed, err)
	}
}

// world is the virtual clock of one guest, and the condition that ends it.
type world struct {
	now      int64
	readings uint32
	over     <-chan struct{}
}

// lookEvery is the number of clock readings between two checks whether the guest must end. Every
// guest keeps reading the clock.
const lookEvery = 256

func (w *world) nanotime() int64 {
	w.now += int64(tick)
	if w.readings++; w.readings%lookEvery == 0 {
		w.look()
	}
	return w.now
}

// look ends the guest from within if it must end, in the same way as the guest's own exit.
func (w *world) look() {
	select {
	case <-w.over:
		panic(sys.NewExitError(sys.ExitCodeContextCanceled))
	default:
	}
}

func (w *world) walltime() (int64, int32) {
	t := w.nanotime() - dawn
	return epoch + t/int64(time.Second), int32(t % int64(time.Second))
}

func (w *world) nanosleep(ns int64) {
	if ns > 0 {
		w.now += ns
	}
	w.look()
}

// key returns a 32-byte key made of the seed and zeros.
func key(seed uint64) (k [32]byte) {
	binary.LittleEndian.PutUint64(k[:], seed)
	return k
}
