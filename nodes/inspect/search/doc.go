// Package search filters, sorts and counts the locks, sessions, jobs and rate limiters visible to a
// principal. There is no index to maintain. Each search makes one pass over the candidates and keeps only
// those that could appear on the requested page.
package search
