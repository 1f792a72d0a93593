// Package auditlog keeps the files of a node's audit log: it writes, packs and searches them, and decides whose records
// go when they are full. Package nodes/audit decides what is in them.
package auditlog
