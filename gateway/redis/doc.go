// Package redis lets the lock libraries of Redis use a node, and refuses everything that is no lock. docs/redis.md describes it for
// users, and DESIGN.md how it works.
package redis
