package nodeconfig

import (
	"fmt"
	"regexp"
	"slices"
)

var shellSyntaxPattern = regexp.MustCompile(`^~|(^|/)\$[A-Za-z_(]|\$\{`)

// IsPathFlag reports whether the option with this flag name is a file or directory.
func IsPathFlag(name string) bool {
	return slices.Contains([]string{
		"data", "audit-directory", "backup-directory", "tls-ca", "tls-certificate", "tls-key", "admin-certificate", "admin-key", "admin-token",
	}, name)
}

// CheckPath rejects a path that relies on a shell to expand ~ or a variable. We do not expand them,
// because the service and an operator's commands would then resolve one path to different directories.
func CheckPath(path string) error {
	if shellSyntaxPattern.MatchString(path) {
		return fmt.Errorf("%q is not expanded: write the full path, without ~ or variables", path)
	}
	return nil
}
