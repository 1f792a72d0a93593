// Package protoconv converts between engine types and lockstep.v1 messages. Validation is left to
// engine.ValidateCommand. Most functions are generated from //lockstep:copy directives, which are
// documented in tools/generate.
package protoconv
