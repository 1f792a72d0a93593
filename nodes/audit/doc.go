// Package audit decides what the audit log records: who took, lost and released which lock, and who
// caused it. It derives the records from applied log entries, and merges the records of several
// nodes. It touches no file: a Log is passed in.
package audit
