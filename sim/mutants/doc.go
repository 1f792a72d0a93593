// Package mutants checks the oracles with mutants, which are deliberate bugs. It determines whether
// each mutant is caught, by which oracle, and after how many runs. A mutant counts as caught only if an
// oracle has a finding. No seed is stored: each mutant gets a budget of attempts.
package mutants
