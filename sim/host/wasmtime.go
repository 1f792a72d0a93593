//go:build !wazero && cgo && (linux || darwin) && (amd64 || arm64)

package host

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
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
	// Wasmtime refuses a file that another version or another processor has made.
	cached := filepath.Join(cacheDir, fmt.Sprintf("%x.cwasm", sha256.Sum256(guest)))
	if cacheDir != "" {
		if c.module, err = wasmtime.NewModuleDeserializeFile(c.engine, cached); err == nil {
			return c, nil
		}
	}
	if c.module, err = wasmtime.NewModule(c.engine, guest); err != nil || cacheDir == "" {
		return c, err
	}
	return c, c.store(cached)
}

// store writes the machine code to a file. Other processes may be running the file, so store replaces it as a whole.
func (c *compiled) store(path string) error {
	code, err := c.module.Serialize()
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700)); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "unfinished")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(code)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func (c *compiled) run(_ context.Context, s *system) error {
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
	exported, start := instance.GetExport(store, "memory"), instance.GetFunc(store, "_start")
	if exported == nil || start == nil {
		return errors.New("the module is no program")
	}
	// Wasmtime reserves 4 GiB of addresses for a memory, which therefore never moves.
	memory = unsafe.Slice((*byte)(exported.Memory().Data(store)), maxMemory)
	if runtime.GOOS == "linux" {
		const hugePages = 14                // MADV_HUGEPAGE
		_ = unix.Madvise(memory, hugePages) // small pages are only slower
	}
	_, err = start.Call(store)
	return err
}

func (c *compiled) close() error {
	c.module.Close()
	c.engine.Close()
	return nil
}
