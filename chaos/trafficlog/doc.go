// Package trafficlog implements a clientapi.Observer that records client traffic as history events.
// The per-message conversions are generated from the protocol definition by tools/generate.
package trafficlog
