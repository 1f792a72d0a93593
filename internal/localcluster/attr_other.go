//go:build unix && !linux

package localcluster

import "syscall"

// Only Linux can end a child together with its parent.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
