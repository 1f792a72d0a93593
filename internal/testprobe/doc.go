// Package testprobe instruments test builds with coverage marks, which count how often a run took a
// rare branch, and with switches for mutants, which are bugs that an oracle must catch. The package
// imports nothing of this project, so every other package may import it.
//
// Production files contain coverage marks only. Without the build tag "probes" Reached does
// nothing, and the compiler removes it from the released binaries, as TestProductionHasNoProbes
// checks. The mutants are files of package lockstep/sim/mutants/catalog; `go run
// ./sim/overlay/weave --mutants` compiles them into a test build, behind the switches of this package.
package testprobe
