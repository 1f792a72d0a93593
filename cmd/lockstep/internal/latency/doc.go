// Package latency breaks down the latency of an acquire by a single client: it measures how long
// each span takes in each process. All processes run on one machine and read the same clock.
// Acquires with a missing timestamp are not counted.
package latency
