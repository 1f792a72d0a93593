// Package raftcaveats documents the limits of hashicorp/raft by tests. They show where the library fails
// with its plain wiring, and that nodes/group/raftwire avoids these failures. The package contains only
// tests. README.md lists them, and the failures that could not be reproduced.
package raftcaveats
