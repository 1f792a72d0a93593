// Package backup is the format of backup files: the whole replicated state with a description. It rejects
// files that are damaged, incomplete or in an unsupported format.
package backup
