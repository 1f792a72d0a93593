// Package cow provides a copy-on-write B-tree and FIFO queue. They allow views to read earlier
// versions of the state while the engine modifies it.
//
// Tree has functions instead of methods, in the style of package slices, to keep builds fast. Go
// compiles every method of an instantiated generic type in every package that can reach the type,
// even through private fields. The engine has about 20 instantiations, which would cost each of its
// dependents five seconds. Generic functions are compiled only where they are called.
package cow
