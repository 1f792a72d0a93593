// Package watch keeps the latest events of the log and sends them to watchers in order, without
// gaps or duplicates. It never waits for a slow watcher, and reports an error if a watcher asks for
// history that is no longer kept.
package watch
