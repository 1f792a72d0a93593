// Package configfile reads and writes configuration files as a whole. It knows none of their options.
// Its errors say why a file cannot be used, and who owns it.
package configfile
