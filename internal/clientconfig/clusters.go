package clientconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/internal/configfile"
)

// SystemFile is the system-wide client configuration file.
const SystemFile = "/etc/lockstep/client.yaml"

// UserFile returns the path of the per-user configuration file, lockstep/client.yaml under
// $XDG_CONFIG_HOME or ~/.config. It returns "" if the user has no home directory.
func UserFile() string {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) { // the XDG specification ignores relative paths
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "lockstep", "client.yaml")
}

// ClusterSet holds the clusters defined in one or more configuration files.
type ClusterSet struct {
	// SourceFiles lists the configuration files that were read.
	SourceFiles []string
	// Clusters lists the clusters, sorted by name. Parse leaves them in file order instead.
	Clusters []*Cluster
	// DefaultName is the name of the default cluster, or empty, and DefaultLocation is where it was set.
	DefaultName     string
	DefaultLocation FileLocation
	// SystemFileErr is the permission error if the system file was skipped as unreadable.
	SystemFileErr error
}

// ReadFile reads a configuration file, which must exist. The null device is treated as an empty configuration.
func ReadFile(name string) (*ClusterSet, error) {
	c := &ClusterSet{}
	if name == os.DevNull {
		return c, nil
	}
	return c, c.mergeFile(name)
}

// ReadFiles merges the system and user files, if they exist. The user file takes precedence. If there is a user
// file, the system file may be unreadable, since its directory is often restricted to protect keys.
func ReadFiles(system, user string) (*ClusterSet, error) {
	c := &ClusterSet{}
	if err := c.mergeFile(system); errors.Is(err, fs.ErrPermission) {
		c.SystemFileErr = err
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// After switching users, HOME may still point to the original user's directory.
	if _, err := os.Stat(user); user != "" && !errors.Is(err, fs.ErrPermission) {
		if err := c.mergeFile(user); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if len(c.SourceFiles) == 0 && c.SystemFileErr != nil {
		return nil, c.SystemFileErr
	}
	return c, nil
}

func (c *ClusterSet) mergeFile(name string) error {
	text, err := configfile.ReadText(name) // the YAML library also reads UTF-16, but not every client does
	if err != nil {
		return fmt.Errorf("cannot read the configuration file: %w", err)
	}
	file, err := Parse(name, []byte(text))
	if err != nil {
		return err
	}
	c.SourceFiles = append(c.SourceFiles, name)
	if file.DefaultName != "" {
		c.DefaultName, c.DefaultLocation = file.DefaultName, file.DefaultLocation
	}
	for _, own := range file.Clusters {
		c.Clusters = slices.DeleteFunc(c.Clusters, func(other *Cluster) bool { return other.Name == own.Name })
		c.Clusters = append(c.Clusters, own)
	}
	slices.SortFunc(c.Clusters, func(a, b *Cluster) int { return strings.Compare(a.Name, b.Name) })
	return nil
}

// Lookup returns the cluster with this name, or nil.
func (c *ClusterSet) Lookup(name string) *Cluster {
	if i := slices.IndexFunc(c.Clusters, func(cluster *Cluster) bool { return cluster.Name == name }); i >= 0 {
		return c.Clusters[i]
	}
	return nil
}

// Names lists the names of all clusters.
func (c *ClusterSet) Names() []string {
	names := make([]string, len(c.Clusters))
	for i, cluster := range c.Clusters {
		names[i] = cluster.Name
	}
	return names
}

// SelectCluster returns the named cluster. If name is empty, it returns the default or only cluster. At least
// one file must have been read. Errors are of type *Error.
func (c *ClusterSet) SelectCluster(name string) (*Cluster, error) {
	origin := FileLocation{File: strings.Join(c.SourceFiles, " and ")}
	if name == "" {
		if len(c.Clusters) == 1 && c.DefaultName == "" {
			return c.Clusters[0], nil
		}
		if c.DefaultName == "" {
			return nil, &Error{
				File: origin.File,
				Detail: fmt.Sprintf("there are several clusters (%s): "+
					"choose one with --cluster or LOCKSTEP_CLUSTER, or set a default with `lockstep config use`",
					strings.Join(c.Names(), ", ")),
			}
		}
		name, origin = c.DefaultName, c.DefaultLocation
	}
	if found := c.Lookup(name); found != nil {
		return found, nil
	}
	known := "there are none"
	if len(c.Clusters) > 0 {
		known = "the clusters are: " + strings.Join(c.Names(), ", ")
	}
	if c.SystemFileErr != nil {
		known += fmt.Sprintf("; there may be more: %v", c.SystemFileErr)
	}
	return nil, &Error{
		File: origin.File, Line: origin.Line, UnknownName: name, ValidNames: c.Names(),
		Detail: fmt.Sprintf("there is no cluster %q; %s", name, known),
	}
}
