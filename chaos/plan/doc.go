// Package plan decides what happens in a run: the settings of cluster and clients, their clocks, the
// steps of each worker, and the faults with their times. It runs nothing.
//
// A [Plan] is text with one decision on each line: [Parse] reads it, and [Plan.String] prints it.
// [Generate] makes a plan from a seed. [Shrink] removes from a failing plan what the failure does not
// need.
package plan
