// Package cow implements an ordered map as a copy-on-write B-tree. The engine changes the map while
// views read earlier versions of it. A Queue allows the same.
package cow
