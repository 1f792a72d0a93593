// Package describe says in English sentences who holds a lock, why requests wait, and what an operator can do. It uses only the
// facts that are handed in, so it cannot reveal more than the reader may see. It knows no time zone, and names no time of day.
package describe
