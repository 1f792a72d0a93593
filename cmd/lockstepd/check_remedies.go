//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"lockstep/internal/prose"
)

// isClearedBySystemd reports whether the check is running as the service and path is in a directory
// that systemd clears.
func isClearedBySystemd(path string) bool {
	return os.Getenv(serviceCheckEnvVar) != "" && isUnderAnyDir(path, "/tmp", "/var/tmp", "/run", "/dev/shm")
}

// isUnderAnyDir reports whether path is inside one of the directories, either directly or through symlinks.
func isUnderAnyDir(path string, dirs ...string) bool {
	target, _ := filepath.EvalSymlinks(nearestExistingPath(path)) // on error, "" matches nothing
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return strings.HasPrefix(path+"/", dir+"/") || strings.HasPrefix(target+"/", dir+"/")
	})
}

// suggestPathFix suggests a fix for path errors that changing the owner would not resolve. It returns ""
// for other errors.
func suggestPathFix(path string, err error) string {
	parent := nearestExistingPath(filepath.Dir(path))
	inaccessible := errors.Is(unix.Access(parent, unix.X_OK), fs.ErrPermission)
	switch {
	case errors.Is(err, syscall.EROFS):
		return "choose another location: this location is read-only (the service cannot write to /etc or /usr)"
	case errors.Is(err, fs.ErrNotExist) && isClearedBySystemd(path):
		return "choose another location: the service has its own /tmp and /var/tmp, and /run does not survive a reboot"
	case inaccessible && os.Getenv(serviceCheckEnvVar) != "" && isUnderAnyDir(parent, "/home", "/root"):
		return "choose another location: the service cannot access /home or /root"
	case inaccessible:
		return fmt.Sprintf("give the user %s access to %s (chmod o+x %s), or choose another location",
			userName(os.Geteuid()), parent, prose.SafeShellArg(parent, "DIR"))
	}
	return ""
}

// withSuggestedFix appends a suggested fix, or else fallback, to an error from opening a key,
// certificate or token file.
func withSuggestedFix(err error, fallback string) error {
	remedy := fallback
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		if errors.Is(err, fs.ErrPermission) {
			group := strconv.Itoa(os.Getegid())
			if g, err := user.LookupGroupId(group); err == nil {
				group = g.Name
			}
			remedy = fmt.Sprintf("run chgrp %s %s && chmod 640 %[2]s", prose.SafeShellArg(group, "GROUP"), prose.SafeShellArg(file.Path, "FILE"))
		}
		remedy = cmp.Or(suggestPathFix(file.Path, err), remedy)
	}
	if remedy == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, remedy)
}
