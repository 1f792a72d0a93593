// Package tokenbucket implements the token bucket of replicated rate limits. Unlike internal/ratelimit,
// it uses exact integer arithmetic so that all replicas agree.
package tokenbucket
