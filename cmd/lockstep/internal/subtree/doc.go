// Package subtree ends the grants or clears the values at and below a path. It lists them first, and changes only what it has
// listed. The change is not atomic.
package subtree
