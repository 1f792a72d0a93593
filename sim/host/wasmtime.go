//go:build !wazero && cgo && (linux || darwin) && (amd64 || arm64)

package host

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"unsafe"

	"github.com/bytecodealliance/wasmtime-go/v48"
	"golang.org/x/sys/unix"
)

// compiled is a guest in Wasmtime.
type compiled struct {
	engine *wasmtime.Engine
	module *wasmtime.Module
}

func compile(_ context.Context, guest []byte, cacheDir string) (_ *compiled, err error) {
	cfg := wasmtime.NewConfig()
	cfg.SetNativeUnwindInfo(false) // only native debuggers read it
	c := &compiled{engine: wasmtime.NewEngineWithConfig(cfg)}
	// The cache has 16 files at most. Each begins with a checksum of the guest and the machine code. Wasmtime itself refuses
	// the code of another version or another processor.
	id := sha256.Sum256(guest)
	path := filepath.Join(cacheDir, fmt.Sprintf("%x.cwasm", id[0]%16))
	checksum := func(code []byte) []byte { return le.AppendUint32(id[:], crc32.ChecksumIEEE(code)) }
	const head = sha256.Size + crc32.Size
	if file, _ := os.ReadFile(path); cacheDir != "" && len(file) > head && bytes.Equal(file[:head], checksum(file[head:])) {
		if c.module, err = wasmtime.NewModuleDeserialize(c.engine, file[head:]); err == nil {
			return c, nil
		}
	}
	if c.module, err = wasmtime.NewModule(c.engine, guest); err != nil || cacheDir == "" {
		return c, err
	}
	if code, err := c.module.Serialize(); err == nil && os.MkdirAll(cacheDir, 0o700) == nil {
		_ = os.WriteFile(path, append(checksum(code), code...), 0o600) // without it, the next process compiles again
	}
	return c, nil
}

func (c *compiled) run(_ context.Context, s *system) (err error) {
	defer func() {
		if wrong := recover(); wrong != nil {
			err = fmt.Errorf("it is no Go program for wasip1: %v", wrong)
		}
	}()
	store := wasmtime.NewStore(c.engine)
	defer store.Close()
	store.Limiter(maxMemory, -1, -1, -1, -1)
	var memory []byte
	var imports []wasmtime.AsExtern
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
			if errno := s.call(name, memory, args); !s.ended {
				return []wasmtime.Val{wasmtime.ValI32(errno)}, nil
			}
			return nil, wasmtime.NewTrap(errEnded.Error())
		}
		imports = append(imports, wasmtime.NewFunc(store, f.Type().FuncType(), call))
	}
	instance, err := wasmtime.NewInstance(store, c.module, imports)
	if err != nil {
		return err
	}
	// Wasmtime reserves all addresses into which a memory can grow, so it never moves.
	memory = unsafe.Slice((*byte)(instance.GetExport(store, "memory").Memory().Data(store)), maxMemory)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	if runtime.GOOS == "linux" {
		const hugePages = 14                // MADV_HUGEPAGE
		_ = unix.Madvise(memory, hugePages) // small pages are only slower
	}
	_, err = instance.GetFunc(store, "_start").Call(store)
	return err
}

func (c *compiled) close() error {
	c.module.Close()
	c.engine.Close()
	return nil
}
