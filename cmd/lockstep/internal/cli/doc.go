// Package cli has what all commands of lockstep share: the connection, common flags and arguments, output, and exit codes.
// It defines no command.
package cli
