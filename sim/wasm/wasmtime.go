//go:build !wazero && cgo && (linux || darwin) && (amd64 || arm64)

package wasm

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
	"unsafe"

	"github.com/bytecodealliance/wasmtime-go/v48"
	"golang.org/x/sys/unix"
)

//go:embed clock.wat
var clockWATSource string

type compiledGuest struct {
	engine *wasmtime.Engine
	module *wasmtime.Module
	// clockModules holds the two modules defined in clock.wat.
	clockModules [2]*wasmtime.Module
}

func compile(_ context.Context, guest []byte, cacheDir string) (_ *compiledGuest, err error) {
	cfg := wasmtime.NewConfig()
	cfg.SetNativeUnwindInfo(false) // only native debuggers read it
	c := &compiledGuest{engine: wasmtime.NewEngineWithConfig(cfg)}
	for i, text := range strings.Split(fmt.Sprintf(clockWATSource, timePerClockRead, initialMonotonicTime, initialUnixTime), "\n\n") {
		c.clockModules[i] = must(wasmtime.NewModule(c.engine, must(wasmtime.Wat2Wasm(text))))
	}
	// The cache holds up to 16 files, each prefixed with a checksum of the guest and its machine code.
	// Wasmtime rejects code that was compiled by a different version or for a different CPU.
	id := sha256.Sum256(guest)
	path := filepath.Join(cacheDir, fmt.Sprintf("%x.cwasm", id[0]%16))
	checksum := func(code []byte) []byte { return littleEndian.AppendUint32(id[:], crc32.ChecksumIEEE(code)) }
	const head = sha256.Size + crc32.Size
	if file, _ := os.ReadFile(path); cacheDir != "" && len(file) > head && bytes.Equal(file[:head], checksum(file[head:])) {
		c.module, err = wasmtime.NewModuleDeserialize(c.engine, file[head:])
		if err == nil {
			return c, nil
		}
	}
	c.module, err = wasmtime.NewModule(c.engine, guest)
	if err != nil || cacheDir == "" {
		return c, err
	}
	if code, err := c.module.Serialize(); err == nil && os.MkdirAll(cacheDir, 0o700) == nil {
		_ = os.WriteFile(path, append(checksum(code), code...), 0o600) // caching is best effort
	}
	return c, nil
}

func (c *compiledGuest) run(_ context.Context, s *virtualOS) (err error) {
	defer func() {
		if recovered := recover(); recovered != nil {
			err = fmt.Errorf("not a Go program for wasip1: %v", recovered)
		}
	}()
	store := wasmtime.NewStore(c.engine)
	defer store.Close()
	store.Limiter(maxGuestMemory, -1, -1, -1, -1)
	clockStub := must(wasmtime.NewInstance(store, c.clockModules[0], nil))
	elapsed := clockStub.GetExport(store, "elapsed").Global()
	var memory []byte
	var imports []wasmtime.AsExtern
	var slowClock *wasmtime.Func
	for _, f := range c.module.Imports() {
		name, args := *f.Name(), []uint64(nil)
		call := func(_ *wasmtime.Caller, values []wasmtime.Val) ([]wasmtime.Val, *wasmtime.Trap) {
			args = args[:0]
			for _, v := range values {
				if v.Kind() == wasmtime.KindI64 {
					args = append(args, uint64(v.I64()))
				} else {
					args = append(args, uint64(uint32(v.I32())))
				}
			}
			s.virtualTime = time.Duration(elapsed.Get(store).I64())
			errno := s.handleSyscall(name, memory, args)
			if err := elapsed.Set(store, wasmtime.ValI64(int64(s.virtualTime))); err == nil && !s.hasExited {
				return []wasmtime.Val{wasmtime.ValI32(errno)}, nil
			}
			return nil, wasmtime.NewTrap(errGuestExited.Error())
		}
		hostFunc := wasmtime.NewFunc(store, f.Type().FuncType(), call)
		if name == "clock_time_get" {
			slowClock, hostFunc = hostFunc, clockStub.GetFunc(store, "read")
		}
		imports = append(imports, hostFunc)
	}
	instance := must(wasmtime.NewInstance(store, c.module, imports))
	exported := instance.GetExport(store, "memory").Memory()
	must(wasmtime.NewInstance(store, c.clockModules[1],
		[]wasmtime.AsExtern{clockStub.GetExport(store, "table"), elapsed, exported, slowClock}))
	// Wasmtime reserves the full address range up front, so the memory never moves.
	memory = unsafe.Slice((*byte)(exported.Data(store)), maxGuestMemory)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	if runtime.GOOS == "linux" {
		const hugePages = 14                // MADV_HUGEPAGE
		_ = unix.Madvise(memory, hugePages) // best effort
	}
	_, err = instance.GetFunc(store, "_start").Call(store)
	s.virtualTime = time.Duration(elapsed.Get(store).I64())
	return err
}

func (c *compiledGuest) close() error {
	c.module.Close()
	c.engine.Close()
	return nil
}

// must panics on errors caused by a bug in clock.wat or a non-Go guest. run recovers the panic.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
