// Package waitfor finds deadlocks in a wait-for graph. It knows nothing about locks or sessions. The
// engine builds the graph and maps its node numbers back to waiters.
package waitfor
