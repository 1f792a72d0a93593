package testprobe

// MutantsEnvVar is the environment variable holding a comma-separated list of mutants to enable at startup,
// as an alternative to calling ActivateMutants.
const MutantsEnvVar = "LOCKSTEP_MUTANTS"
