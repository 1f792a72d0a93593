// Package planfield decides how a named value is printed, parsed, checked, drawn and simplified. It does
// not know what the value means.
package planfield
