// Package mutants tests the oracles and protocol rules with mutants, which are deliberate bugs. It
// uses the same stored plans and random workloads as any other search: no run is tailored to a mutant.
package mutants
