// Package certreload keeps the credentials of a running process current while somebody replaces their files. It
// never uses files that do not belong together, closes connections to peers that are no longer trusted, and
// warns before certificates expire. It opens no file: the caller reads them.
package certreload
