// Package packaging gives the programs the shipped files that they must agree with.
package packaging
