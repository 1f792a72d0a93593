// Package propose implements group commit: it batches the commands that arrive while an entry is being
// written into the next entry. It stamps entries with log time and returns the results. It never
// reports a command as failed when the outcome is unknown.
package propose
