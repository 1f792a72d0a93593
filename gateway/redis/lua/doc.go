// Package lua runs the Lua 5.1 of Redis lock scripts within fixed bounds, and reaches nothing but the Host that is handed in.
//
// The parser turns the source into Go functions in one pass, and gives each local variable a slot.
// A machine holds all that one run changes. Scripts and libraries never change, so all runs share them.
//
// Every operation pays in steps for its time and in bytes for its memory: see limits.go.
// Errors travel as panics of this package's own types. Compile and Run recover those, and no others.
//
// The syntax is complete. The library is not: what Redis has beyond it fails with an error that says so.
// Where Lua leaves a result open, it may differ from that of Redis: the order of pairs, and the length of a table with holes.
package lua
