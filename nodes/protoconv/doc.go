// Package protoconv translates between the types of the engine and those of lockstep.v1. It decides
// nothing, and leaves it to engine.Check to reject invalid requests. Most of its functions are generated from the
// lines that begin with //lockstep:copy; tools/generate explains them.
package protoconv
