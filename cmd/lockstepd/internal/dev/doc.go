// Package dev runs a whole cluster on this machine for development, in a directory that package localcluster
// lays out. It restarts nodes that end unexpectedly, and rejects a data directory that is in use.
package dev
