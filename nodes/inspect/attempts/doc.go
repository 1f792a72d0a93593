// Package attempts counts how often callers that do not wait are rejected a lock. Such callers are in no queue, so nothing else shows
// them. The counts are for people: they are not replicated, and no decision about a lock depends on them.
package attempts
