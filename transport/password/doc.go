// Package password says what a password looks like, and what a cluster keeps of it. It does not decide who is admitted.
package password
