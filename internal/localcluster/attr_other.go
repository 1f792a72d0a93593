//go:build unix && !linux

package localcluster

import "syscall"

// Pdeathsig is only used on Linux, so a child can outlive its parent on other systems.
func childSysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
