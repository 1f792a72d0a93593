// Package careless tests that no sequence of operator commands breaks a federation's guarantees.
// It runs the real CLI against in-process clusters on virtual time, and contains only tests.
package careless
