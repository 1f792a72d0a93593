// Package tunable holds the variables that replace constants of the product in the simulator's build, and tracks objects for the census.
// No file of the product imports it: package overlay adds those that do.
package tunable
