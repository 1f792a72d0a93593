//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/prose"
	"lockstep/nodes/disk"
	"lockstep/transport/certs"
)

// check prints the effective configuration, after trying everything that the node needs for it. Root may do more than
// the node: for root, the service lockstepd checks it, or the owner of the data does.
func check(stdout io.Writer, loaded *nodeconfig.Loaded) error {
	if os.Geteuid() == 0 {
		if command := asService(loaded); command != nil {
			if asked, err := runAsService(command, stdout); asked {
				return err
			}
		}
	}
	if err := becomeOwner(loaded.Data); err != nil {
		return err
	}
	credentials, err := credentials(&loaded.Settings)
	if err := errors.Join(err, checkAccess(&loaded.Settings)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s\nThe configuration is valid for the user %s. The certificate of %s is valid until %s.\n",
		loaded.Explain(), userName(os.Geteuid()), credentials.Principal, credentials.NotAfter.UTC().Format("2006-01-02 15:04 MST"))
	if len(loaded.Operators) == 0 {
		fmt.Fprintln(stdout, "Note: the option operators is empty. Unless the cluster has permissions, nobody can set them or change members.")
	}
	for _, warning := range warnings(&loaded.Settings, credentials) {
		fmt.Fprintf(stdout, "Warning: %s.\n", warning)
	}
	return err
}

// warnings returns the probable mistakes in valid settings. Passwords or a load balancer may make them harmless.
func warnings(s *nodeconfig.Settings, own *certs.Credentials) []string {
	var found []string
	for _, warning := range []string{s.ListenWarning(), s.Redis.Warning()} {
		if warning != "" {
			found = append(found, warning)
		}
	}
	if s.Redis.Listen != "" && !s.Redis.Plain {
		if host, _, _ := net.SplitHostPort(s.RedisAddress()); !own.HasHost(host) {
			found = append(found, "Sentinel clients will dial "+host+", which the certificate lacks: add it, or set redis.advertise")
		}
	}
	for _, principal := range slices.Concat(s.Operators, s.Admin.Principals) {
		switch {
		case strings.HasPrefix(principal, "cn:") || strings.HasPrefix(principal, "dns:"):
			found = append(found, "operators and admin.principals take plain names: remove the prefix of "+principal)
		case !strings.Contains(principal, "*") && !s.TLS.Admits(principal):
			found = append(found, "tls.clients accepts no certificate of "+principal+", who is in operators or admin.principals")
		}
	}
	return found
}

// checkAccess returns an error for each file, directory and port of the settings that this process may not use.
func checkAccess(s *nodeconfig.Settings) error {
	var problems []error
	if s.Admin.Listen != "" {
		_, err := adminPair(s)
		problems = append(problems, err)
		if err := checkToken(s); err != nil { // the node would start nevertheless, and reject the token
			problems = append(problems, coded(exitcode.Config, "admin.token: %w", err))
		}
	}
	problems = append(problems, checkWritable("data", s.Data), checkIdentity(s))
	if s.Audit.Size > 0 && s.Audit.Directory != "" { // otherwise it is a part of the data
		problems = append(problems, checkWritable("audit.directory", s.Audit.Directory))
	}
	if s.Backup.Directory != "" { // the node would start nevertheless, and write no backups
		problems = append(problems, backupDirectory(s.Backup.Directory))
	}
	const anyPort = "127.0.0.1:0"
	// One of the ports may be in use, and another one forbidden.
	for _, one := range []*nodeconfig.Settings{{Listen: s.Listen}, {Listen: anyPort, Admin: s.Admin}, {Listen: anyPort, Redis: s.Redis}} {
		ports, err := listen(one)
		if err == nil {
			ports.Close()
		} else if codeOf(err) != exitcode.Busy { // the node is already running, or the configuration is for another machine
			problems = append(problems, err)
		}
	}
	return errors.Join(append(problems, checkFreeSpace(s))...)
}

// checkIdentity returns an error if the data belongs to another node, or if the node could not tell whose it is.
func checkIdentity(s *nodeconfig.Settings) error {
	have, err := disk.ReadIdentity(s.Data)
	switch {
	case errors.Is(err, disk.ErrFormat), errors.Is(err, disk.ErrDamaged):
		return directoryError(s, err)
	case err == nil && (have.Node != s.Node || have.Cluster != s.Cluster):
		return directoryError(s, disk.ErrForeign)
	}
	return nil // the directory is new, or checkWritable says what is wrong
}

// backupDirectory is like writable, but the node does not create this directory: its disk may not be mounted.
func backupDirectory(directory string) error {
	_, err := os.ReadDir(directory)
	if errors.Is(err, fs.ErrNotExist) && !temporary(directory) {
		return coded(exitcode.Config,
			"backup.directory: %w: create it for the user of the node (install -d -m 700 -o %s %s)",
			err, prose.ShellArg(userName(os.Geteuid()), "USER"), prose.ShellArg(directory, "DIR"))
	}
	return checkWritable("backup.directory", directory)
}

// checkFreeSpace returns an error if the disk of the data has less free space than the node needs to start.
func checkFreeSpace(s *nodeconfig.Settings) error {
	// After an error, the check of the directory says why.
	if free, err := disk.Free(nearestExisting(s.Data)); err == nil && free < uint64(s.Disk.MinFree) {
		return fmt.Errorf("data: %w: %s has %d MiB, and the node does not start with less than %d MiB: free some space, or lower disk.min-free",
			disk.ErrNoSpace, s.Data, free>>20, s.Disk.MinFree>>20)
	}
	return nil
}

// checkWritable returns an error if this process cannot change the directory and everything in it, or create it.
func checkWritable(key, directory string) error {
	if temporary(directory) {
		return coded(exitcode.Config, "%s: %s is in a folder for temporary files, "+
			"which the service loses when it or its machine stops: choose another directory", key, directory)
	}
	err := filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != directory {
			return nil // a node that runs has removed it
		}
		if err != nil {
			return err
		}
		if entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		return mayWrite(path, entry.IsDir())
	})
	advice := "chown -R"
	if errors.Is(err, fs.ErrNotExist) {
		advice, err = "install -d -m 700 -o", mayWrite(nearestExisting(directory), true)
	}
	if err == nil {
		return nil
	}
	name := userName(os.Geteuid())
	remedy := cmp.Or(pathRemedy(directory, err),
		fmt.Sprintf("change its owner (%s %s %s), or choose another directory", advice, name, directory))
	return coded(exitcode.Config, "%s: the user %s cannot write to %s: %w; %s", key, name, directory, err, remedy)
}

// nearestExisting returns the path or, if this process finds nothing there, the nearest folder above it that it finds.
func nearestExisting(path string) string {
	for path != filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}

func mayWrite(path string, directory bool) error {
	mode := uint32(unix.W_OK)
	if directory {
		mode |= unix.X_OK
	}
	if err := unix.Access(path, mode); err != nil {
		return &fs.PathError{Op: "write", Path: path, Err: err}
	}
	return nil
}

// checkOwner keeps root out of the data directory of another user, whose node could not open the files that root leaves there.
func checkOwner(data string) error {
	info, err := os.Stat(data)
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // opening the directory creates it, or says why not
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
		return coded(exitcode.Config, "data: %s belongs to the user %s, who could not use the files that root would write: "+
			"run the node as that user, for example with `systemctl start lockstepd`", data, userName(int(owner.Uid)))
	}
	return nil
}

// becomeOwner switches from root to the data's owner, who runs the node. Data that does not exist yet will belong to the
// owner of the folder in which it is created.
func becomeOwner(data string) error {
	data = nearestExisting(data)
	info, err := os.Stat(data)
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // the check of the directory says why
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return nil
	}
	groups := []int{int(owner.Gid)}
	if u, err := user.LookupId(strconv.Itoa(int(owner.Uid))); err == nil {
		all, _ := u.GroupIds() // without them, the group of the data counts
		for _, id := range all {
			if gid, err := strconv.Atoi(id); err == nil {
				groups = append(groups, gid)
			}
		}
	}
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(int(owner.Gid)), syscall.Setuid(int(owner.Uid))); err != nil {
		return fmt.Errorf("cannot check the configuration as user %s, who owns %s: %w", userName(int(owner.Uid)), data, err)
	}
	return nil
}

// userName returns the name of a user, or the number if it has none.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
