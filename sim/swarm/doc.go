// Package swarm plays many seeds and reports on all of them. It repeats some runs to check that
// they are deterministic, prints progress, counts injected faults and reached coverage marks, and
// fails a swarm that covered too little. It reduces each failure to a small plan, a page and a
// summary. Package checker decides the verdict of a run, except that a run whose repetition differs has
// always failed.
package swarm
