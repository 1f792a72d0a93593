// Package repotest tests the repository as a whole: its imports, style, documentation and Makefile. It has no production code.
package repotest
