// Package wasm runs the simulation as a WebAssembly guest, with virtual time and seeded randomness.
// Given the same code, arguments, input and seed, a guest produces identical output on any machine.
//
// The host uses Wasmtime on Linux and macOS (amd64 and arm64) when cgo is available. Otherwise, or
// with the wazero build tag, it uses wazero, which is pure Go and about half as fast. Both runtimes
// share one system call implementation.
package wasm
