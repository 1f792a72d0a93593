// Package tla contains the TLA+ specifications. Its only Go code is a test that keeps them
// and actions.txt consistent with the implementation.
package tla
