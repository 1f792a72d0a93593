// Package fdlimit exits with a message if the limit of open files is too low to start. Go's runtime would crash
// while other packages are initialized. This package imports nothing but syscall, so it comes before them.
package fdlimit
