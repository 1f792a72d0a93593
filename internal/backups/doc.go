// Package backups keeps the files of backups in a directory: it writes them completely or not at all, names
// them, and removes old ones.
package backups
