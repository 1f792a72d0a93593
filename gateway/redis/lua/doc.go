// Package lua is a Lua 5.1 interpreter for Redis lock scripts. A script runs within fixed limits, and can access only its Host.
//
// The parser compiles the source to Go functions in one pass, and assigns each local variable a
// slot. A vm holds all mutable state of one run. Scripts and libraries are immutable, so all runs
// share them.
//
// Every operation is charged steps for its time and bytes for its memory; see limits.go. Errors propagate as panics with this
// package's own types. Compile and Run recover only those.
//
// The full syntax and a subset of the standard library are supported. Calling an unsupported function
// returns a descriptive error. Behavior that Lua leaves unspecified, such as iteration order and the
// length of a table with holes, may differ from Redis.
package lua
