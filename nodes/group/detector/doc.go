// Package detector detects a failed leader within a fraction of a second and triggers an election.
//
// Plain Raft waits for a randomized timeout to avoid split votes. The detector avoids that delay by having the
// followers agree on a single candidate, the one with the most up-to-date log. If they cannot agree, the normal
// Raft timeout applies. The detector only changes the timing of elections and appends, so it has no effect on safety.
package detector
