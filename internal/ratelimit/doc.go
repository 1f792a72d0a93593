// Package ratelimit provides a token bucket, a throttle for background work, and fair admission
// that keeps one peer from exhausting a resource. Callers pass in the time.
//
// golang.org/x/time/rate does not fit, because the cost of work is often known only afterwards: callers need refunds, and debts
// that exceed the burst.
package ratelimit
