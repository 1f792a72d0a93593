// Package system reads the clocks of the machine, and its randomness.
package system
