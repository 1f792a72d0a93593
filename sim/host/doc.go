// Package host runs the guest, a WebAssembly program that contains a whole simulated world. The
// host provides virtual time and seeded randomness and reads the guest's output. Guests with equal
// code, arguments, input and seeds print equal bytes, on any machine.
//
// Wasmtime runs the guest on Linux and macOS, on amd64 and arm64, if there is a C compiler. Everywhere else, and with the build
// tag wazero, wazero does, which needs only Go and takes about twice as long. Both get their responses from one system.
package host
