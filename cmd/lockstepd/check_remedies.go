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

// temporary reports whether the check is running as the service and path is in a directory that systemd clears.
func temporary(path string) bool {
	return os.Getenv(asServiceVariable) != "" && within(path, "/tmp", "/var/tmp", "/run", "/dev/shm")
}

// within reports whether path is inside one of the directories, either directly or through symlinks.
func within(path string, folders ...string) bool {
	target, _ := filepath.EvalSymlinks(nearestExisting(path)) // on error, "" matches nothing
	return slices.ContainsFunc(folders, func(folder string) bool {
		return strings.HasPrefix(path+"/", folder+"/") || strings.HasPrefix(target+"/", folder+"/")
	})
}

// pathRemedy suggests a fix for path errors that changing the owner would not resolve. It returns ""
// for other errors.
func pathRemedy(path string, err error) string {
	above := nearestExisting(filepath.Dir(path))
	closed := errors.Is(unix.Access(above, unix.X_OK), fs.ErrPermission)
	switch {
	case errors.Is(err, syscall.EROFS):
		return "choose another location: this location is read-only (the service cannot write to /etc or /usr)"
	case errors.Is(err, fs.ErrNotExist) && temporary(path):
		return "choose another location: the service has its own /tmp and /var/tmp, and /run does not survive a reboot"
	case closed && os.Getenv(asServiceVariable) != "" && within(above, "/home", "/root"):
		return "choose another location: the service cannot access /home or /root"
	case closed:
		return fmt.Sprintf("give the user %s access to %s (chmod o+x %s), or choose another location",
			userName(os.Geteuid()), above, prose.SafeShellArg(above, "DIR"))
	}
	return ""
}

// withRemedy appends a suggested fix to an error from opening a key, certificate or token file. The
// otherwise argument is the fallback suggestion.
func withRemedy(err error, otherwise string) error {
	remedy := otherwise
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		if errors.Is(err, fs.ErrPermission) {
			group := strconv.Itoa(os.Getegid())
			if g, err := user.LookupGroupId(group); err == nil {
				group = g.Name
			}
			remedy = fmt.Sprintf("run chgrp %s %s && chmod 640 %[2]s", prose.SafeShellArg(group, "GROUP"), prose.SafeShellArg(file.Path, "FILE"))
		}
		remedy = cmp.Or(pathRemedy(file.Path, err), remedy)
	}
	if remedy == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, remedy)
}
