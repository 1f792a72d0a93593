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

type configResolver struct {
	options  Options
	resolved ResolvedConfig
	// systemFile is the path of the configuration file for all users.
	systemFile string
}

// ResolveExplicit is like Resolve, but ignores configuration files and the default data directory.
func ResolveExplicit(r Options) (*ResolvedConfig, error) {
	f := newConfigResolver(r, "")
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
	f := newConfigResolver(r, system)
	sources := []func() error{f.applyOptions, f.applyNamedCluster, f.applyEnv, f.applyConfigFiles, f.applyDevDataDir}
	if r.ConfigFile != "" { // an explicit file takes precedence over variables
		sources = slices.Insert(sources, 2, f.applyConfigFiles)
	}
	if err := f.applySources(sources...); err != nil {
		return nil, err
	}
	return f.validateResult()
}

func newConfigResolver(r Options, system string) *configResolver {
	f := &configResolver{options: r, systemFile: system}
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
func (res *configResolver) applySources(sources ...func() error) error {
	for _, source := range sources {
		if err := source(); err != nil || len(res.resolved.Endpoints) > 0 && res.hasCertificates() {
			return err
		}
	}
	return nil
}

func (res *configResolver) validateResult() (*ResolvedConfig, error) {
	for _, address := range res.resolved.Endpoints {
		if err := CheckAddress(address); err != nil {
			return nil, withSource(res.resolved.EndpointsSource, err)
		}
	}
	if err := transport.Name(res.resolved.Transport.Value).Validate(); err != nil {
		return nil, withSource(res.resolved.Transport.Source, err)
	}
	if err := checkServerName(res.resolved.ServerName.Value); err != nil {
		return nil, withSource(res.resolved.ServerName.Source, err)
	}
	if err := checkBoolean(res.resolved.OnlyEndpoints.Value); err != nil {
		return nil, withSource(res.resolved.OnlyEndpoints.Source, err)
	}
	if err := res.resolved.extractInlinePEM(); err != nil {
		return nil, err
	}
	return &res.resolved, nil
}

// withSource prefixes err with the source of the invalid value, unless it was passed as an option.
func withSource(from string, err error) error {
	if from == ExplicitOptionSource {
		return err
	}
	return fmt.Errorf("%s: %w", from, err)
}

func (res *configResolver) hasCertificates() bool {
	return res.options.HasCertificates || res.resolved.CA.Value != ""
}

func (res *configResolver) applyOptions() error {
	res.fillEndpoints(res.options.Endpoints, ExplicitOptionSource)
	if res.options.CA+res.options.Cert+res.options.Key != "" {
		if err := res.applyCertificateFiles(res.options.CA, res.options.Cert, res.options.Key); err != nil {
			return err
		}
	}
	if res.options.DataDir != "" {
		return res.applyDataDir(res.options.DataDir)
	}
	return nil
}

// applyNamedCluster applies the configuration for the requested cluster. If no file defines it, the name is only
// used to verify the cluster on connection.
func (res *configResolver) applyNamedCluster() error {
	if res.options.Cluster == "" {
		return nil
	}
	all, err := loadClusters(res.options, res.systemFile)
	if err != nil {
		return err
	}
	if c := all.Lookup(res.options.Cluster); c != nil {
		res.applyCluster(c)
	}
	return nil
}

func (res *configResolver) applyEnv() error {
	res.applyEnvClusterName()
	res.fillEndpoints(trimAndDropEmpty(strings.Split(os.Getenv(EnvEndpoints), ",")), EnvEndpoints)
	if os.Getenv(EnvCA)+os.Getenv(EnvCert)+os.Getenv(EnvKey) != "" {
		if err := res.applyCertificateFiles("", "", ""); err != nil {
			return err
		}
	}
	if dir := os.Getenv(EnvDataDir); dir != "" {
		return res.applyDataDir(dir)
	}
	return nil
}

func (res *configResolver) applyEnvClusterName() {
	if name := os.Getenv(EnvCluster); res.resolved.Cluster.Value == "" && name != "" {
		res.resolved.Cluster = SourcedValue{name, EnvCluster}
	}
}

// applyConfigFiles applies the selected or default cluster from the configuration files, if any exist.
func (res *configResolver) applyConfigFiles() error {
	res.applyEnvClusterName()
	all, err := loadClusters(res.options, res.systemFile)
	if err != nil || len(all.SourceFiles) == 0 {
		return err
	}
	c, err := all.SelectCluster(res.resolved.Cluster.Value)
	if err != nil {
		return err
	}
	res.applyCluster(c)
	return nil
}

// applyDevDataDir falls back to the `lockstepd dev` data directory in the working directory.
func (res *configResolver) applyDevDataDir() error {
	ca := filepath.Join(DefaultDataDir, "client", caFileName)
	if _, err := os.Stat(ca); len(res.resolved.Endpoints) > 0 && errors.Is(err, fs.ErrNotExist) {
		if err := passwordUnsupportedError(); err != nil {
			return err
		}
		return fmt.Errorf("no certificates: specify them with flags, with %s, %s and %s, or in %s (`lockstep config add`); there is no %s",
			EnvCA, EnvCert, EnvKey, suggestedConfigFiles(), ca)
	}
	err := res.applyDataDir(DefaultDataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: list its nodes in %s (`lockstep config add`), or start one with `lockstepd dev` and pass its data directory (%s)",
			ErrNoCluster, suggestedConfigFiles(), EnvDataDir)
	}
	return err
}

// passwordUnsupportedError explains a missing certificate to a user who has set a password instead. It returns
// nil if no password is set.
func passwordUnsupportedError() error {
	if os.Getenv(envPassword) == "" {
		return nil
	}
	return fmt.Errorf("%s is set, but the CLI and the Go client do not accept a password: set %s, %s and %s to use a client certificate",
		envPassword, EnvCA, EnvCert, EnvKey)
}

// suggestedConfigFiles returns the configuration files to suggest in errors. It always includes the system
// file, because the home directory may not exist under cron or a service manager.
func suggestedConfigFiles() string {
	if user := UserFile(); user != "" {
		return SystemFile + " or " + user
	}
	return SystemFile
}

// setEndpointAndCertSource records place as the source of both endpoints and certificates, if neither has
// been found yet.
func (res *configResolver) setEndpointAndCertSource(place string) {
	if len(res.resolved.Endpoints) == 0 && res.resolved.CA.Value == "" && !res.options.HasCertificates {
		res.resolved.endpointAndCertSource = place
	}
}

// fillEndpoints sets the endpoints unless an earlier source provided them.
func (res *configResolver) fillEndpoints(endpoints []string, from string) {
	if len(res.resolved.Endpoints) == 0 && len(endpoints) > 0 {
		res.resolved.Endpoints, res.resolved.EndpointsSource = endpoints, from
	}
}

// setIfEmpty sets v unless an earlier source had a value.
func (v *SourcedValue) setIfEmpty(value, from string) {
	if v.Value == "" && value != "" {
		*v = SourcedValue{value, from}
	}
}

// fillCertificates sets the CA, certificate and key as a unit, unless an earlier source provided them.
func (res *configResolver) fillCertificates(ca, cert, key SourcedValue) {
	if !res.hasCertificates() {
		res.resolved.CA, res.resolved.Cert, res.resolved.Key = ca, cert, key
	}
}

// applyCertificateFiles uses the given files, falling back to environment variables for empty arguments.
func (res *configResolver) applyCertificateFiles(ca, cert, key string) error {
	values := []SourcedValue{{ca, ExplicitOptionSource}, {cert, ExplicitOptionSource}, {key, ExplicitOptionSource}}
	for i, variable := range []string{EnvCA, EnvCert, EnvKey} {
		if values[i].Value == "" {
			values[i] = SourcedValue{os.Getenv(variable), variable}
		}
		if values[i].Value == "" && !res.hasCertificates() {
			missing := variable + " is not set"
			if ca+cert+key != "" {
				missing = []string{"--ca", "--cert", "--key"}[i] + " is missing, and " + missing
			}
			if err := passwordUnsupportedError(); err != nil {
				return err
			}
			return fmt.Errorf("specify all three files, or none: %s", missing) // omit the values, which may contain a private key
		}
	}
	res.fillCertificates(values[0], values[1], values[2])
	return nil
}

// applyCluster applies a configured cluster. The client then verifies the cluster name on connection.
func (res *configResolver) applyCluster(c *Cluster) {
	res.setEndpointAndCertSource(c.DefinedAt.String())
	res.resolved.Transport.setIfEmpty(c.Transport, c.OptionLocation("transport").String())
	res.resolved.ServerName.setIfEmpty(c.ServerName, c.OptionLocation("server-name").String())
	res.resolved.OnlyEndpoints.setIfEmpty(c.OnlyEndpoints, c.OptionLocation("only-endpoints").String())
	res.fillEndpoints(c.Endpoints, c.OptionLocation("endpoints").String())
	res.fillCertificates(SourcedValue{c.CA, c.OptionLocation("ca").String()},
		SourcedValue{c.Cert, c.OptionLocation("cert").String()}, SourcedValue{c.Key, c.OptionLocation("key").String()})
	if res.resolved.Cluster.Value == "" {
		res.resolved.Cluster = SourcedValue{c.Name, c.DefinedAt.String()}
	}
}

// applyDataDir reads the endpoints and certificate paths from a `lockstepd dev` data directory.
func (res *configResolver) applyDataDir(dir string) error {
	dir = filepath.Join(dir, "client")
	res.setEndpointAndCertSource(dir)
	if len(res.resolved.Endpoints) == 0 {
		file := filepath.Join(dir, endpointsFileName)
		text, err := configfile.ReadText(file)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w there: start one with `lockstepd dev --data %s`: %w",
				ErrNoCluster, prose.SafeShellArg(filepath.Dir(dir), "DIR"), err)
		}
		if err != nil {
			return fmt.Errorf("cannot read the endpoints: %w", err)
		}
		endpoints := trimAndDropEmpty(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == ',' }))
		if len(endpoints) == 0 {
			return fmt.Errorf("%s lists no endpoints", file)
		}
		res.fillEndpoints(endpoints, dir)
		res.resolved.DataDir = filepath.Dir(dir)
	}
	res.fillCertificates(SourcedValue{filepath.Join(dir, caFileName), dir},
		SourcedValue{filepath.Join(dir, certFileName), dir}, SourcedValue{filepath.Join(dir, keyFileName), dir})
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
