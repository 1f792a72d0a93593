package clientconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/internal/configfile"
	"lockstep/internal/prose"
	"lockstep/transport"
)

// Files in a data directory's client/ subdirectory.
const (
	endpointsFileName = "endpoints"
	caFileName        = "ca.pem"
	certFileName      = "client.pem"
	keyFileName       = "client-key.pem"
)

// ErrNoCluster is returned if no cluster is configured.
var ErrNoCluster = errors.New("no cluster is configured")

// Resolve resolves the connection settings, reading configuration files only when needed. Errors in those
// files are of type *Error.
func Resolve(r Options) (*ResolvedConfig, error) { return resolve(r, SystemFile) }

// LoadClusters reads the same configuration files as Resolve and returns their clusters.
func LoadClusters(r Options) (*ClusterSet, error) { return loadClusters(r, SystemFile) }

func loadClusters(r Options, system string) (*ClusterSet, error) {
	if chosen := cmp.Or(r.ConfigFile, os.Getenv(EnvConfig)); chosen != "" {
		return ReadFile(chosen)
	}
	return ReadFiles(system, UserFile())
}

type resolver struct {
	options  Options
	resolved ResolvedConfig
	// systemFile is the path of the configuration file for all users.
	systemFile string
}

// ResolveExplicit is like Resolve, but ignores configuration files and the default data directory.
func ResolveExplicit(r Options) (*ResolvedConfig, error) {
	f := newResolver(r, "")
	if err := f.applySources(f.applyOptions, f.applyEnv); err != nil {
		return nil, err
	}
	switch {
	case len(f.resolved.Endpoints) == 0:
		return nil, fmt.Errorf("no endpoints configured: specify nodes with --endpoints or %s", EnvEndpoints)
	case !f.hasCertificates():
		return nil, fmt.Errorf("no certificates configured: specify them with --ca, --cert and --key, or %s, %s and %s", EnvCA, EnvCert, EnvKey)
	}
	return f.validateResult()
}

func resolve(r Options, system string) (*ResolvedConfig, error) {
	f := newResolver(r, system)
	sources := []func() error{f.applyOptions, f.applyNamedCluster, f.applyEnv, f.applyConfigFiles, f.applyDevDataDir}
	if r.ConfigFile != "" { // an explicit file takes precedence over variables
		sources = slices.Insert(sources, 2, f.applyConfigFiles)
	}
	if err := f.applySources(sources...); err != nil {
		return nil, err
	}
	return f.validateResult()
}

func newResolver(r Options, system string) *resolver {
	f := &resolver{options: r, systemFile: system}
	f.options.Endpoints = trimAndDropEmpty(r.Endpoints)
	if r.Cluster != "" {
		f.resolved.Cluster = SourcedValue{r.Cluster, ExplicitOptionSource}
	}
	f.resolved.Transport.setIfEmpty(r.Transport, ExplicitOptionSource)
	f.resolved.Transport.setIfEmpty(os.Getenv(EnvTransport), EnvTransport)
	f.resolved.ServerName.setIfEmpty(r.ServerName, ExplicitOptionSource)
	f.resolved.ServerName.setIfEmpty(os.Getenv(EnvServerName), EnvServerName)
	if r.OnlyEndpoints {
		f.resolved.OnlyEndpoints.setIfEmpty("true", ExplicitOptionSource)
	}
	f.resolved.OnlyEndpoints.setIfEmpty(os.Getenv(EnvOnlyEndpoints), EnvOnlyEndpoints)
	return f
}

// applySources tries each source in order until both endpoints and certificates are found.
func (f *resolver) applySources(sources ...func() error) error {
	for _, source := range sources {
		if err := source(); err != nil || len(f.resolved.Endpoints) > 0 && f.hasCertificates() {
			return err
		}
	}
	return nil
}

// validateResult validates and returns the resolved settings.
func (f *resolver) validateResult() (*ResolvedConfig, error) {
	for _, address := range f.resolved.Endpoints {
		if err := CheckAddress(address); err != nil {
			return nil, withOrigin(f.resolved.EndpointsSource, err)
		}
	}
	if err := transport.Name(f.resolved.Transport.Value).Validate(); err != nil {
		return nil, withOrigin(f.resolved.Transport.Source, err)
	}
	if err := checkServerName(f.resolved.ServerName.Value); err != nil {
		return nil, withOrigin(f.resolved.ServerName.Source, err)
	}
	if err := checkBoolean(f.resolved.OnlyEndpoints.Value); err != nil {
		return nil, withOrigin(f.resolved.OnlyEndpoints.Source, err)
	}
	if err := f.resolved.extractInlinePEM(); err != nil {
		return nil, err
	}
	return &f.resolved, nil
}

// withOrigin prefixes err with the source of the invalid value, unless it was passed as an option.
func withOrigin(from string, err error) error {
	if from == ExplicitOptionSource {
		return err
	}
	return fmt.Errorf("%s: %w", from, err)
}

func (f *resolver) hasCertificates() bool {
	return f.options.HasCertificates || f.resolved.CA.Value != ""
}

// applyOptions applies the caller's explicit options.
func (f *resolver) applyOptions() error {
	f.fillEndpoints(f.options.Endpoints, ExplicitOptionSource)
	if f.options.CA+f.options.Cert+f.options.Key != "" {
		if err := f.applyCertificateFiles(f.options.CA, f.options.Cert, f.options.Key); err != nil {
			return err
		}
	}
	if f.options.DataDir != "" {
		return f.applyDataDir(f.options.DataDir)
	}
	return nil
}

// applyNamedCluster applies the configuration for the requested cluster. If no file defines it, the name is only
// used to verify the cluster on connection.
func (f *resolver) applyNamedCluster() error {
	if f.options.Cluster == "" {
		return nil
	}
	all, err := loadClusters(f.options, f.systemFile)
	if err != nil {
		return err
	}
	if c := all.Lookup(f.options.Cluster); c != nil {
		f.applyCluster(c)
	}
	return nil
}

func (f *resolver) applyEnv() error {
	f.applyEnvClusterName()
	f.fillEndpoints(trimAndDropEmpty(strings.Split(os.Getenv(EnvEndpoints), ",")), EnvEndpoints)
	if os.Getenv(EnvCA)+os.Getenv(EnvCert)+os.Getenv(EnvKey) != "" {
		if err := f.applyCertificateFiles("", "", ""); err != nil {
			return err
		}
	}
	if dir := os.Getenv(EnvDataDir); dir != "" {
		return f.applyDataDir(dir)
	}
	return nil
}

func (f *resolver) applyEnvClusterName() {
	if name := os.Getenv(EnvCluster); f.resolved.Cluster.Value == "" && name != "" {
		f.resolved.Cluster = SourcedValue{name, EnvCluster}
	}
}

// applyConfigFiles applies the selected or default cluster from the configuration files, if any exist.
func (f *resolver) applyConfigFiles() error {
	f.applyEnvClusterName()
	all, err := loadClusters(f.options, f.systemFile)
	if err != nil || len(all.SourceFiles) == 0 {
		return err
	}
	c, err := all.SelectCluster(f.resolved.Cluster.Value)
	if err != nil {
		return err
	}
	f.applyCluster(c)
	return nil
}

// applyDevDataDir falls back to the `lockstepd dev` data directory in the working directory.
func (f *resolver) applyDevDataDir() error {
	ca := filepath.Join(DefaultDataDir, "client", caFileName)
	if _, err := os.Stat(ca); len(f.resolved.Endpoints) > 0 && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no certificates: specify them with flags, with %s, %s and %s, or in %s (`lockstep config add`); there is no %s",
			EnvCA, EnvCert, EnvKey, suggestedConfigFiles(), ca)
	}
	err := f.applyDataDir(DefaultDataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: list its nodes in %s (`lockstep config add`), or start one with `lockstepd dev` and pass its data directory (%s)",
			ErrNoCluster, suggestedConfigFiles(), EnvDataDir)
	}
	return err
}

// suggestedConfigFiles returns the configuration files to suggest in errors. It always includes the system
// file, because the home directory may not exist under cron or a service manager.
func suggestedConfigFiles() string {
	if user := UserFile(); user != "" {
		return SystemFile + " or " + user
	}
	return SystemFile
}

// recordCommonSource records place as the source of both endpoints and certificates, if neither has been found yet.
func (f *resolver) recordCommonSource(place string) {
	if len(f.resolved.Endpoints) == 0 && f.resolved.CA.Value == "" && !f.options.HasCertificates {
		f.resolved.commonSource = place
	}
}

// fillEndpoints sets the endpoints unless an earlier source provided them.
func (f *resolver) fillEndpoints(endpoints []string, from string) {
	if len(f.resolved.Endpoints) == 0 && len(endpoints) > 0 {
		f.resolved.Endpoints, f.resolved.EndpointsSource = endpoints, from
	}
}

// setIfEmpty sets v unless an earlier source had a value.
func (v *SourcedValue) setIfEmpty(value, from string) {
	if v.Value == "" && value != "" {
		*v = SourcedValue{value, from}
	}
}

// fillCertificates sets the CA, certificate and key as a unit, unless an earlier source provided them.
func (f *resolver) fillCertificates(ca, cert, key SourcedValue) {
	if !f.hasCertificates() {
		f.resolved.CA, f.resolved.Cert, f.resolved.Key = ca, cert, key
	}
}

// applyCertificateFiles uses the given files, falling back to environment variables for empty arguments.
func (f *resolver) applyCertificateFiles(ca, cert, key string) error {
	values := []SourcedValue{{ca, ExplicitOptionSource}, {cert, ExplicitOptionSource}, {key, ExplicitOptionSource}}
	for i, variable := range []string{EnvCA, EnvCert, EnvKey} {
		if values[i].Value == "" {
			values[i] = SourcedValue{os.Getenv(variable), variable}
		}
		if values[i].Value == "" && !f.hasCertificates() {
			missing := variable + " is not set"
			if ca+cert+key != "" {
				missing = []string{"--ca", "--cert", "--key"}[i] + " is missing, and " + missing
			}
			return fmt.Errorf("specify all three files, or none: %s", missing) // omit the values, which may contain a private key
		}
	}
	f.fillCertificates(values[0], values[1], values[2])
	return nil
}

// applyCluster applies a configured cluster. The client then verifies the cluster name on connection.
func (f *resolver) applyCluster(c *Cluster) {
	f.recordCommonSource(c.DefinedAt.String())
	f.resolved.Transport.setIfEmpty(c.Transport, c.OptionLocation("transport").String())
	f.resolved.ServerName.setIfEmpty(c.ServerName, c.OptionLocation("server-name").String())
	f.resolved.OnlyEndpoints.setIfEmpty(c.OnlyEndpoints, c.OptionLocation("only-endpoints").String())
	f.fillEndpoints(c.Endpoints, c.OptionLocation("endpoints").String())
	f.fillCertificates(SourcedValue{c.CA, c.OptionLocation("ca").String()}, SourcedValue{c.Cert, c.OptionLocation("cert").String()}, SourcedValue{c.Key, c.OptionLocation("key").String()})
	if f.resolved.Cluster.Value == "" {
		f.resolved.Cluster = SourcedValue{c.Name, c.DefinedAt.String()}
	}
}

// applyDataDir reads the endpoints and certificate paths from a `lockstepd dev` data directory.
func (f *resolver) applyDataDir(dir string) error {
	dir = filepath.Join(dir, "client")
	f.recordCommonSource(dir)
	if len(f.resolved.Endpoints) == 0 {
		file := filepath.Join(dir, endpointsFileName)
		data, err := configfile.Read(file)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w there: start one with `lockstepd dev --data %s`: %w", ErrNoCluster, prose.SafeShellArg(filepath.Dir(dir), "DIR"), err)
		}
		if err != nil {
			return fmt.Errorf("cannot read the endpoints: %w", err)
		}
		endpoints := trimAndDropEmpty(strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' || r == ',' }))
		if len(endpoints) == 0 {
			return fmt.Errorf("%s lists no endpoints", file)
		}
		f.fillEndpoints(endpoints, dir)
		f.resolved.DataDir = filepath.Dir(dir)
	}
	f.fillCertificates(SourcedValue{filepath.Join(dir, caFileName), dir}, SourcedValue{filepath.Join(dir, certFileName), dir}, SourcedValue{filepath.Join(dir, keyFileName), dir})
	return nil
}

func trimAndDropEmpty(values []string) []string {
	var out []string
	for _, v := range values {
		v = strings.TrimSpace(v)
		if v != "" {
			out = append(out, v)
		}
	}
	return out
}
