// Package lua is a Lua 5.1 interpreter for Redis lock scripts. A script runs within fixed limits, and can access only its Host.
//
// The parser compiles the source to Go functions in one pass, and assigns each local variable a slot. A machine holds all
// mutable state of one run. Scripts and libraries are immutable, so all runs share them.
//
// Every operation is charged steps for its time and bytes for its memory; see limits.go. Errors propagate as panics with this
// package's own types. Compile and Run recover only those.
//
// The whole syntax is supported, but only part of the library. A function that only Redis has fails with an error that says so.
// Results that Lua leaves unspecified may differ from Redis: the order of pairs, and the length of a table with holes.
package lua
