// Package nodeconfig loads the configuration of a node: flags override the file, and the file
// overrides the defaults. It rejects unknown options and invalid values, with their position in the
// file and a suggestion. It never corrects a value.
package nodeconfig
