// Package authz decides what a principal may do at a path. It knows nothing of locks or sessions,
// so that the engine, the nodes and the command line can share its responses.
package authz
