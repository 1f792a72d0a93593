// Package unicode15 quotes, classifies and lowercases text by the rules of Unicode 15.0, whichever Go
// version builds it.
//
// The standard library follows new Unicode versions: 15.0 in Go 1.26, and 17.0 in Go 1.27. Results
// that are stored or compared between nodes must not change with the compiler, so this package
// treats newer characters as unassigned, as Go 1.26 does.
package unicode15
