// Package ratelimit has the token bucket that limits rates, and the throttle that slows background work. It reads no clock itself.
//
// golang.org/x/time/rate does not fit, because the cost of work is often known only afterwards: callers need refunds, and debts
// that exceed the burst.
package ratelimit
