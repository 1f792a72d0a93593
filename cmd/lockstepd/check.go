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

// runConfigCheck verifies that the node can access everything it needs, then prints the effective
// configuration. Root bypasses permission checks, so when run as root, it checks as the lockstepd
// service or the data directory's owner instead.
func runConfigCheck(stdout io.Writer, nodeCfg *nodeconfig.Config) error {
	if os.Geteuid() == 0 {
		if command := buildServiceCheckCommand(nodeCfg); command != nil {
			if ran, err := runConfigCheckAsService(command, stdout); ran {
				return err
			}
		}
	}
	if err := switchToDataDirOwner(nodeCfg.DataDir); err != nil {
		return err
	}
	credentials, err := loadNodeCredentials(&nodeCfg.Settings)
	if err := errors.Join(err, checkFilesAndPorts(&nodeCfg.Settings)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s\nThe configuration is valid for the user %s. The certificate for %s is valid until %s.\n",
		nodeCfg.FormatEffectiveConfig(), userName(os.Geteuid()), credentials.Principal, credentials.NotAfter.UTC().Format("2006-01-02 15:04 MST"))
	if len(nodeCfg.Operators) == 0 {
		fmt.Fprintln(stdout,
			"Note: operators is empty. No client can create the cluster, or administer one that has no ACL rules.")
	}
	for _, warning := range configWarnings(&nodeCfg.Settings, credentials) {
		fmt.Fprintf(stdout, "Warning: %s.\n", warning)
	}
	return err
}

// configWarnings returns likely mistakes in otherwise valid settings. They may be harmless in deployments
// that use passwords or a load balancer.
func configWarnings(s *nodeconfig.Settings, creds *certs.Credentials) []string {
	var found []string
	for _, warning := range []string{s.LoopbackListenWarning(), s.Redis.SecurityWarning()} {
		if warning != "" {
			found = append(found, warning)
		}
	}
	if s.Redis.ListenAddress != "" && !s.Redis.AllowPlaintext {
		if host, _, _ := net.SplitHostPort(s.RedisAdvertiseAddress()); !creds.MatchesHost(host) {
			found = append(found, "Sentinel clients will dial "+host+", which is not in the node certificate: add it, or set redis.advertise")
		}
	}
	for _, principal := range slices.Concat(s.Operators, s.Admin.AllowedPrincipals) {
		switch {
		case strings.HasPrefix(principal, "cn:") || strings.HasPrefix(principal, "dns:"):
			found = append(found, "operators and admin.principals take plain names: remove the prefix from "+principal)
		case !strings.Contains(principal, "*") && !s.TLS.AllowsPrincipal(principal):
			found = append(found, "tls.clients does not match "+principal+", which is listed in operators or admin.principals")
		}
	}
	return found
}

// checkFilesAndPorts returns an error for each configured file, directory or port that this process cannot use.
func checkFilesAndPorts(s *nodeconfig.Settings) error {
	var problems []error
	if s.Admin.ListenAddress != "" {
		_, err := loadAdminKeyPair(s)
		problems = append(problems, err)
		if err := checkAdminToken(s); err != nil { // the node would still start, but reject the token
			problems = append(problems, exitErrorf(exitcode.InvalidConfig, "admin.token: %w", err))
		}
	}
	problems = append(problems, checkWritable("data", s.DataDir), checkDataDirIdentity(s))
	if s.Audit.MaxSize > 0 && s.Audit.Directory != "" { // otherwise it is inside the data directory
		problems = append(problems, checkWritable("audit.directory", s.Audit.Directory))
	}
	if s.Backup.Directory != "" { // the node would still start, but backups would fail
		problems = append(problems, checkBackupDirectory(s.Backup.Directory))
	}
	const anyPort = "127.0.0.1:0"
	// Try each port separately, so that a busy port does not mask a permission error on another.
	for _, portSettings := range []*nodeconfig.Settings{
		{Listen: s.Listen}, {Listen: anyPort, Admin: s.Admin}, {Listen: anyPort, Redis: s.Redis},
	} {
		ports, err := openSockets(portSettings)
		if err == nil {
			ports.Close()
		} else if exitCodeForError(err) != exitcode.ResourceBusy { // Busy is expected if the node is running or is on another machine
			problems = append(problems, err)
		}
	}
	return errors.Join(append(problems, checkFreeSpace(s))...)
}

// checkDataDirIdentity returns an error if the data directory belongs to another node or its
// identity is unreadable.
func checkDataDirIdentity(s *nodeconfig.Settings) error {
	stored, err := disk.ReadIdentity(s.DataDir)
	switch {
	case errors.Is(err, disk.ErrUnsupportedFormat), errors.Is(err, disk.ErrCorrupt):
		return annotateDataDirError(s, err)
	case err == nil && (stored.Node != s.NodeID || stored.Cluster != s.ClusterName):
		return annotateDataDirError(s, disk.ErrIdentityMismatch)
	}
	return nil // the directory is new, or checkWritable reports the error
}

// checkBackupDirectory is like checkWritable, but requires the directory to exist. The node never creates
// it, because a missing directory may indicate an unmounted volume.
func checkBackupDirectory(directory string) error {
	_, err := os.ReadDir(directory)
	if errors.Is(err, fs.ErrNotExist) && !isClearedBySystemd(directory) {
		return exitErrorf(exitcode.InvalidConfig,
			"backup.directory: %w: create it for the node's user (install -d -m 700 -o %s %s)",
			err, prose.SafeShellArg(userName(os.Geteuid()), "USER"), prose.SafeShellArg(directory, "DIR"))
	}
	return checkWritable("backup.directory", directory)
}

func checkFreeSpace(s *nodeconfig.Settings) error {
	// Ignore errors here, since checkWritable reports them.
	if free, err := disk.FreeBytes(nearestExistingPath(s.DataDir)); err == nil && free < uint64(s.Disk.MinFreeSpace) {
		return fmt.Errorf("data: %w: %s has %d MiB free, but the node needs %d MiB to start: free some space, or lower disk.min-free",
			disk.ErrNoSpace, s.DataDir, free>>20, s.Disk.MinFreeSpace>>20)
	}
	return nil
}

// checkWritable verifies that this process can create the directory, or write to it and all of its contents.
func checkWritable(key, directory string) error {
	if isClearedBySystemd(directory) {
		return exitErrorf(exitcode.InvalidConfig,
			"%s: %s is in a temporary directory that is cleared when the service or machine stops: choose another directory", key, directory)
	}
	err := filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != directory {
			return nil // removed by a running node
		}
		if err != nil {
			return err
		}
		if entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		return checkWritePermission(path, entry.IsDir())
	})
	advice := "chown -R"
	if errors.Is(err, fs.ErrNotExist) {
		advice, err = "install -d -m 700 -o", checkWritePermission(nearestExistingPath(directory), true)
	}
	if err == nil {
		return nil
	}
	name := userName(os.Geteuid())
	remedy := cmp.Or(suggestPathFix(directory, err),
		fmt.Sprintf("change its owner (%s %s %s), or choose another directory", advice, name, directory))
	return exitErrorf(exitcode.InvalidConfig, "%s: the user %s cannot write to %s: %w; %s", key, name, directory, err, remedy)
}

// nearestExistingPath returns path if it exists, or else its closest accessible ancestor.
func nearestExistingPath(path string) string {
	for path != filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}

func checkWritePermission(path string, directory bool) error {
	mode := uint32(unix.W_OK)
	if directory {
		mode |= unix.X_OK
	}
	if err := unix.Access(path, mode); err != nil {
		return &fs.PathError{Op: "write", Path: path, Err: err}
	}
	return nil
}

// checkDataDirOwner prevents root from using another user's data directory, because that user would be unable
// to open the files created by root.
func checkDataDirOwner(data string) error {
	info, err := os.Stat(data)
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // disk.Open creates the directory or reports the error
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
		return exitErrorf(exitcode.InvalidConfig, "data: %s belongs to the user %s, who would be unable to open files created by root: "+
			"run the node as that user, for example with `systemctl start lockstepd`", data, userName(int(owner.Uid)))
	}
	return nil
}

// switchToDataDirOwner drops root privileges and switches to the data directory's owner. If the directory does
// not exist yet, it uses the owner of the closest ancestor.
func switchToDataDirOwner(data string) error {
	data = nearestExistingPath(data)
	info, err := os.Stat(data)
	if err != nil || os.Geteuid() != 0 {
		return nil //nolint:nilerr // checkWritable reports the error
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return nil
	}
	groups := []int{int(owner.Gid)}
	if u, err := user.LookupId(strconv.Itoa(int(owner.Uid))); err == nil {
		all, _ := u.GroupIds() // on error, use only the directory's group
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

// userName returns the name for uid, falling back to the numeric ID.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
