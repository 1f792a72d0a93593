package overlay

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lockstep/sim/host"
)

// ErrUnsupportedToolchain is returned by PatchRuntime if it cannot patch a toolchain's runtime.
var ErrUnsupportedToolchain = errors.New("the native simulator does not support this Go toolchain")

// runtimePatch replaces text in one file of package runtime. The text must occur exactly count
// times, so that a changed runtime is rejected instead of being patched in the wrong place.
type runtimePatch struct {
	file     string
	count    int
	from, to string
}

// runtimePatches make a process with GOMAXPROCS=1 a function of its binary, environment and input,
// as a WebAssembly guest is. host.NativeRunner fixes the environment.
//
// Heap addresses must repeat too, because they determine the iteration order of maps with pointer
// keys. The CPU matters because it selects the hash function for maps.
var runtimePatches = []runtimePatch{
	// Virtual time.

	// synctest advances time only when all goroutines are idle, and a goroutine that waits for a mutex
	// is not. A paused process or slow disk that holds a mutex would stop the clock forever.
	{
		file: "runtime2.go", count: 1,
		from: "var isIdleInSynctest = [len(waitReasonStrings)]bool{\n",
		to: "var isIdleInSynctest = [len(waitReasonStrings)]bool{\n" +
			"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true,\n" +
			"waitReasonSyncRWMutexLock: true, waitReasonSyncWaitGroupWait: true,\n",
	},
	// A mutex switches to first-come, first-served order once a waiter has waited for 1 ms. Measure
	// that wait in virtual time.
	{
		file: "sema.go", count: 1,
		from: "func internal_sync_nanotime() int64 {\n",
		to:   "func internal_sync_nanotime() int64 {\nif b := getg().bubble; b != nil { return b.now }\n",
	},

	// One thread, without preemption.

	// The sysmon thread preempts a goroutine after 10 ms of real time, moves work to another thread
	// during a slow system call, and forces periodic garbage collections. Do not start it.
	{
		file: "proc.go", count: 1,
		from: "\tif haveSysmon {\n",
		to:   "\tif false {\n",
	},
	// Package initialization locks its goroutine to a thread, so others need more threads. How many
	// depends on a race, and each has its own random stream and heap allocations. Ignore thread
	// locking, as WebAssembly does.
	{
		file: "proc.go", count: 2,
		from: "\tif GOARCH == \"wasm\" {\n\t\treturn // no threads",
		to:   "\tif true {\n\t\treturn // no threads",
	},

	// One seeded random stream.

	// The operating system's entropy selects the heap's base address and the keys for map hashing.
	// This happens before the environment can be read, so use a constant.
	{
		file: "rand.go", count: 1,
		from: "\tglobalRand.state.Init(*seed)\n",
		to:   "\tglobalRand.state.Init([32]byte{1})\n",
	},
	// Then seed the thread's stream from the run's seed. It feeds map iteration and math/rand's global
	// functions, from which Raft derives its timeouts.
	{
		file: "proc.go", count: 1,
		from: "\tmainStarted = true\n",
		to: "\tmainStarted = true\n" +
			"var runSeed [32]byte; copy(runSeed[:], gogetenv(\"" + host.NativeSeedEnvVar + "\")); mp.chacha8.Init(runSeed)\n",
	},
	// The runtime has a second generator, cheaprand, which its profilers and idle scheduler advance
	// unpredictably. Move the three uses that affect a run to the seeded stream. The first is the
	// choice among the ready cases of a select.
	{file: "select.go", count: 1, from: "cheaprandn(", to: "randn("},
	// The second is the order of timers that are due at the same virtual instant.
	{file: "time.go", count: 1, from: "t.rand = cheaprand()", to: "t.rand = rand32()"},
	// The third is when type assertions and type switches rebuild their caches, which allocates.
	{file: "iface.go", count: 4, from: "cheaprand()", to: "rand32()"},

	// Garbage collection by heap size alone. A collection empties pools and reorders goroutines.

	// The pacer starts a collection early, by a margin that depends on how long the previous ones took.
	// Start it when the heap reaches its goal instead.
	{
		file: "mgc.go", count: 1,
		from: "trigger, _ := gcController.trigger()\n\t\treturn gcController.heapLive",
		to:   "_, trigger := gcController.trigger()\n\t\treturn gcController.heapLive",
	},
	// A concurrent collection shares the thread with the simulation, in slices of real time. Stop the
	// world for marking and sweeping instead.
	{
		file: "mgc.go", count: 1,
		from: "\tmode := gcBackgroundMode\n",
		to:   "\tdebug.gcstoptheworld = 2\n\tmode := gcBackgroundMode\n",
	},
	// The scavenger returns memory to the operating system, and sleeps in real time between batches.
	// Runs are short, so never wake it.
	{
		file: "mgcscavenge.go", count: 1,
		from: "\tif s.parked {\n\t\t// Unset sysmonWake",
		to:   "\tif false {\n\t\t// Unset sysmonWake",
	},
}

// PatchRuntime makes the Go runtime in goroot deterministic, for the native simulator only. It writes the
// changed files to the directory out. moduleCache is the value of GOMODCACHE.
//
// It returns ErrUnsupportedToolchain if a patch does not apply, or if goroot is in the module cache,
// where the go command does not allow files to be replaced.
func (o Overlay) PatchRuntime(goroot, moduleCache, out string) error {
	if relative, err := filepath.Rel(moduleCache, goroot); err == nil && filepath.IsLocal(relative) {
		return fmt.Errorf("%w: go downloaded it into the module cache, where files cannot be replaced; "+
			"install it elsewhere", ErrUnsupportedToolchain)
	}
	for _, p := range runtimePatches {
		original, patched := filepath.Join(goroot, "src", "runtime", p.file), filepath.Join(out, "runtime-"+p.file+".txt")
		current := original
		if o.Replace[original] != "" {
			current = patched
		}
		source, err := os.ReadFile(current)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnsupportedToolchain, err)
		}
		if found := strings.Count(string(source), p.from); found != p.count {
			return fmt.Errorf("%w: %s contains %q %d times instead of %d; update sim/overlay/runtime.go",
				ErrUnsupportedToolchain, original, p.from, found, p.count)
		}
		if err := os.WriteFile(patched, []byte(strings.ReplaceAll(string(source), p.from, p.to)), 0o644); err != nil {
			return err
		}
		o.Replace[original] = patched
	}
	return nil
}
