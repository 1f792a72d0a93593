package testprobe

// Variable is the environment variable that lists, separated by commas, the mutants to activate at
// startup. Processes and tests that do not call Activate use it.
const Variable = "LOCKSTEP_MUTANTS"
