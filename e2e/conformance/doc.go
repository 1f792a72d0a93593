// Package conformance runs the same scenarios against every client library, through one driver
// process per language. README.md describes the driver protocol.
package conformance
