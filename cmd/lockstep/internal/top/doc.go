// Package top shows the busiest locks and sessions of a cluster, and refreshes them periodically. It reads a bounded part of the
// listings, so that watching a large cluster does not slow it down.
package top
