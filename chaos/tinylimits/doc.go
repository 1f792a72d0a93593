// Package tinylimits lists the limits and buffers of the product that a simulated run may make tiny, so that the code at each bound runs.
// It does not change them: package overlay and package sim/world do.
package tinylimits
