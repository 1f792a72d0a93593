// Package search searches, sorts and counts the locks and sessions that a principal may see. It keeps no index, so it costs
// nothing between two searches. A search looks at each candidate once, and keeps only those that can be on its page.
package search
