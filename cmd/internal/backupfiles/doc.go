// Package backupfiles keeps the files of backups in a directory: it writes them atomically, names
// them, and removes old ones.
package backupfiles
