// Package ratelimit keeps one rate for all processes that use a path. No client's clock counts.
//
// Each call takes a lease of some permits of a counting lock, for one window, and never releases it. So no window of log time has
// more permits than the limit, wherever it begins. Log time stands still without a leader: the rate is then lower, never higher.
//
// Each call is a command in the log, and a lock has at most 131,072 grants. Take permits in batches for high rates.
package ratelimit
