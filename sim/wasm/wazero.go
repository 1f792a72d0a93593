//go:build wazero || !cgo || !(linux || darwin) || !(amd64 || arm64)

package wasm

import (
	"context"
	"errors"
	"runtime"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
)

// compiledGuest is a guest compiled by wazero, a pure Go runtime.
type compiledGuest struct {
	runtime wazero.Runtime
	module  wazero.CompiledModule
}

type virtualOSKey struct{}

func compile(ctx context.Context, guest []byte, cacheDir string) (_ *compiledGuest, err error) {
	const pageBytes = 64 << 10
	cfg := wazero.NewRuntimeConfig().WithMemoryLimitPages(maxGuestMemory / pageBytes)
	if cacheDir != "" {
		cache, err := wazero.NewCompilationCacheWithDir(cacheDir)
		if err != nil {
			return nil, err
		}
		cfg = cfg.WithCompilationCache(cache)
	}
	c := &compiledGuest{runtime: wazero.NewRuntimeWithConfig(ctx, cfg)}
	c.module, err = c.runtime.CompileModule(experimental.WithCompilationWorkers(ctx, runtime.GOMAXPROCS(0)), guest)
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	wasi := c.runtime.NewHostModuleBuilder("wasi_snapshot_preview1")
	for _, f := range c.module.ImportedFunctions() {
		_, name, _ := f.Import()
		call := func(ctx context.Context, m api.Module, stack []uint64) {
			s := ctx.Value(virtualOSKey{}).(*virtualOS)
			for i, kind := range f.ParamTypes() {
				if kind == api.ValueTypeI32 {
					stack[i] = uint64(api.DecodeU32(stack[i]))
				}
			}
			memory, _ := m.Memory().Read(0, m.Memory().Size())
			stack[0] = api.EncodeI32(s.handleSyscall(name, memory, stack))
			if s.hasExited {
				panic(errGuestExited)
			}
		}
		wasi.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(call), f.ParamTypes(), f.ResultTypes()).Export(name)
	}
	if _, err := wasi.Instantiate(ctx); err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

func (c *compiledGuest) run(ctx context.Context, s *virtualOS) error {
	module, err := c.runtime.InstantiateModule(context.WithValue(ctx, virtualOSKey{}, s), c.module, wazero.NewModuleConfig().WithName(""))
	if err != nil {
		return err
	}
	if module.ExportedFunction("_start") == nil {
		err = errors.New("not a Go program for wasip1")
	}
	return errors.Join(err, module.Close(ctx))
}

func (c *compiledGuest) close() error { return c.runtime.Close(context.Background()) }
