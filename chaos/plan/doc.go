// Package plan describes test scenarios: cluster and client settings, clock drift, worker steps and a
// fault schedule.
//
// A [Plan] has a text format with one entry per line. Use [Parse] and [Plan.String] to read
// and write it. [Generate] creates a random plan from a seed, and [Shrink] minimizes a failing plan.
package plan
