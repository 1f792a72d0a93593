// Package control is a page of shared memory through which a test injects clock and disk faults
// into a running process. The page holds only numbers; the process applies them to its clocks and
// disk. Production programs do not read it.
package control
