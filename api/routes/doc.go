// Package routes decides which cluster of a federation owns a path, and how the tables of several clusters are merged. It knows
// nothing of locks, commands or connections, so engines, clients and movers share it. tla/Move.tla specifies its use.
//
// All values are immutable: a change returns a new one.
package routes
