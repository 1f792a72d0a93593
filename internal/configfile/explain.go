package configfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
)

// annotatePermissionError annotates a permission error with the inaccessible file or directory, its owner and the
// current user. Other errors are returned unchanged.
func annotatePermissionError(name string, err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	path, absErr := filepath.Abs(name)
	if absErr != nil {
		return err
	}
	// Stat fails inside an inaccessible directory, so walk up until it succeeds.
	info, statErr := os.Stat(path)
	for statErr != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		info, statErr = os.Stat(path)
	}
	if statErr != nil {
		return err
	}
	uid, known := fileOwnerUID(info)
	if !known {
		return err
	}
	return fmt.Errorf("%w: %s belongs to %s and has mode %04o, but this process runs as %s",
		err, path, describeUser(uid), info.Mode().Perm(), describeUser(os.Geteuid()))
}

func describeUser(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return "user " + u.Username
	}
	return "user ID " + id
}
