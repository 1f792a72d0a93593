// Package descriptors ends the program with a message if it may open too few files to start. Go's runtime would crash
// while other packages are initialized. This package imports nothing but syscall, so it comes before them.
package descriptors
