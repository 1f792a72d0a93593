// Package regression checks written plans. Without mutants, every run of a plan must pass. The comments of a plan may also claim that it
// reaches a coverage mark or catches a mutant. Such a claim depends on the schedule, so it gets a budget of attempts.
package regression
