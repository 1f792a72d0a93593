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
	fileEndpoints = "endpoints"
	fileCA        = "ca.pem"
	fileCert      = "client.pem"
	fileKey       = "client-key.pem"
)

// ErrUnknown is returned if no cluster is configured.
var ErrUnknown = errors.New("no cluster is configured")

// Find resolves the connection settings, reading configuration files only when needed. Errors in those
// files are of type *Error.
func Find(r Request) (*Found, error) { return find(r, SystemFile) }

// LoadClusters reads the same configuration files as Find and returns their clusters.
func LoadClusters(r Request) (*Clusters, error) { return clusters(r, SystemFile) }

func clusters(r Request, system string) (*Clusters, error) {
	if chosen := cmp.Or(r.ConfigFile, os.Getenv(EnvConfig)); chosen != "" {
		return ReadFile(chosen)
	}
	return ReadFiles(system, UserFile())
}

type finder struct {
	request Request
	found   Found
	// system is the path of the configuration file for all users.
	system string
}

// Given is like Find, but ignores configuration files and the default data directory.
func Given(r Request) (*Found, error) {
	f := newFinder(r, "")
	if err := f.first(f.options, f.variables); err != nil {
		return nil, err
	}
	switch {
	case len(f.found.Endpoints) == 0:
		return nil, fmt.Errorf("no endpoints configured: specify nodes with --endpoints or %s", EnvEndpoints)
	case !f.hasCertificates():
		return nil, fmt.Errorf("no certificates configured: specify them with --ca, --cert and --key, or %s, %s and %s", EnvCA, EnvCert, EnvKey)
	}
	return f.checked()
}

func find(r Request, system string) (*Found, error) {
	f := newFinder(r, system)
	sources := []func() error{f.options, f.named, f.variables, f.files, f.development}
	if r.ConfigFile != "" { // an explicit file takes precedence over variables
		sources = slices.Insert(sources, 2, f.files)
	}
	if err := f.first(sources...); err != nil {
		return nil, err
	}
	return f.checked()
}

func newFinder(r Request, system string) *finder {
	f := &finder{request: r, system: system}
	f.request.Endpoints = clean(r.Endpoints)
	if r.Cluster != "" {
		f.found.Cluster = Value{r.Cluster, Option}
	}
	f.found.Transport.fill(r.Transport, Option)
	f.found.Transport.fill(os.Getenv(EnvTransport), EnvTransport)
	f.found.ServerName.fill(r.ServerName, Option)
	f.found.ServerName.fill(os.Getenv(EnvServerName), EnvServerName)
	if r.OnlyEndpoints {
		f.found.OnlyEndpoints.fill("true", Option)
	}
	f.found.OnlyEndpoints.fill(os.Getenv(EnvOnlyEndpoints), EnvOnlyEndpoints)
	return f
}

// first tries each source in order until both endpoints and certificates are found.
func (f *finder) first(sources ...func() error) error {
	for _, source := range sources {
		if err := source(); err != nil || len(f.found.Endpoints) > 0 && f.hasCertificates() {
			return err
		}
	}
	return nil
}

// checked validates and returns the resolved settings.
func (f *finder) checked() (*Found, error) {
	for _, address := range f.found.Endpoints {
		if err := CheckAddress(address); err != nil {
			return nil, withOrigin(f.found.EndpointsFrom, err)
		}
	}
	if err := transport.Name(f.found.Transport.Value).Validate(); err != nil {
		return nil, withOrigin(f.found.Transport.Source, err)
	}
	if err := checkServerName(f.found.ServerName.Value); err != nil {
		return nil, withOrigin(f.found.ServerName.Source, err)
	}
	if err := checkBoolean(f.found.OnlyEndpoints.Value); err != nil {
		return nil, withOrigin(f.found.OnlyEndpoints.Source, err)
	}
	if err := f.found.hideText(); err != nil {
		return nil, err
	}
	return &f.found, nil
}

// withOrigin prefixes err with the source of the invalid value, unless it was passed as an option.
func withOrigin(from string, err error) error {
	if from == Option {
		return err
	}
	return fmt.Errorf("%s: %w", from, err)
}

func (f *finder) hasCertificates() bool { return f.request.HasCertificates || f.found.CA.Value != "" }

// options applies the caller's explicit options.
func (f *finder) options() error {
	f.endpoints(f.request.Endpoints, Option)
	if f.request.CA+f.request.Cert+f.request.Key != "" {
		if err := f.certificateFiles(f.request.CA, f.request.Cert, f.request.Key); err != nil {
			return err
		}
	}
	if f.request.DataDir != "" {
		return f.directory(f.request.DataDir)
	}
	return nil
}

// named applies the configuration for the requested cluster. If no file defines it, the name is only
// used to verify the cluster on connection.
func (f *finder) named() error {
	if f.request.Cluster == "" {
		return nil
	}
	all, err := clusters(f.request, f.system)
	if err != nil {
		return err
	}
	if c := all.Named(f.request.Cluster); c != nil {
		f.cluster(c)
	}
	return nil
}

func (f *finder) variables() error {
	f.variableCluster()
	f.endpoints(clean(strings.Split(os.Getenv(EnvEndpoints), ",")), EnvEndpoints)
	if os.Getenv(EnvCA)+os.Getenv(EnvCert)+os.Getenv(EnvKey) != "" {
		if err := f.certificateFiles("", "", ""); err != nil {
			return err
		}
	}
	if dir := os.Getenv(EnvData); dir != "" {
		return f.directory(dir)
	}
	return nil
}

// variableCluster reads the cluster name from the environment.
func (f *finder) variableCluster() {
	if name := os.Getenv(EnvCluster); f.found.Cluster.Value == "" && name != "" {
		f.found.Cluster = Value{name, EnvCluster}
	}
}

// files applies the selected or default cluster from the configuration files, if any exist.
func (f *finder) files() error {
	f.variableCluster()
	all, err := clusters(f.request, f.system)
	if err != nil || len(all.Files) == 0 {
		return err
	}
	c, err := all.Choose(f.found.Cluster.Value)
	if err != nil {
		return err
	}
	f.cluster(c)
	return nil
}

// development falls back to the `lockstepd dev` data directory in the working directory.
func (f *finder) development() error {
	ca := filepath.Join(DefaultDataDir, "client", fileCA)
	if _, err := os.Stat(ca); len(f.found.Endpoints) > 0 && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no certificates: specify them with flags, with %s, %s and %s, or in %s (`lockstep config add`); there is no %s",
			EnvCA, EnvCert, EnvKey, filesToWrite(), ca)
	}
	err := f.directory(DefaultDataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: list its nodes in %s (`lockstep config add`), or start one with `lockstepd dev` and pass its data directory (%s)",
			ErrUnknown, filesToWrite(), EnvData)
	}
	return err
}

// filesToWrite returns the configuration files to suggest in errors. It always includes the system
// file, because the home directory may not exist under cron or a service manager.
func filesToWrite() string {
	if user := UserFile(); user != "" {
		return SystemFile + " or " + user
	}
	return SystemFile
}

// note records place as the source of both endpoints and certificates, if neither has been found yet.
func (f *finder) note(place string) {
	if len(f.found.Endpoints) == 0 && f.found.CA.Value == "" && !f.request.HasCertificates {
		f.found.both = place
	}
}

// endpoints sets the endpoints unless an earlier source provided them.
func (f *finder) endpoints(endpoints []string, from string) {
	if len(f.found.Endpoints) == 0 && len(endpoints) > 0 {
		f.found.Endpoints, f.found.EndpointsFrom = endpoints, from
	}
}

// fill sets v unless an earlier source had a value.
func (v *Value) fill(value, from string) {
	if v.Value == "" && value != "" {
		*v = Value{value, from}
	}
}

// certificates sets the CA, certificate and key as a unit, unless an earlier source provided them.
func (f *finder) certificates(ca, cert, key Value) {
	if !f.hasCertificates() {
		f.found.CA, f.found.Cert, f.found.Key = ca, cert, key
	}
}

// certificateFiles uses the given files, falling back to environment variables for empty arguments.
func (f *finder) certificateFiles(ca, cert, key string) error {
	values := []Value{{ca, Option}, {cert, Option}, {key, Option}}
	for i, variable := range []string{EnvCA, EnvCert, EnvKey} {
		if values[i].Value == "" {
			values[i] = Value{os.Getenv(variable), variable}
		}
		if values[i].Value == "" && !f.hasCertificates() {
			missing := variable + " is not set"
			if ca+cert+key != "" {
				missing = []string{"--ca", "--cert", "--key"}[i] + " is missing, and " + missing
			}
			return fmt.Errorf("specify all three files, or none: %s", missing) // omit the values, which may contain a private key
		}
	}
	f.certificates(values[0], values[1], values[2])
	return nil
}

// cluster applies a configured cluster. The client then verifies the cluster name on connection.
func (f *finder) cluster(c *Cluster) {
	f.note(c.At.String())
	f.found.Transport.fill(c.Transport, c.Origin("transport").String())
	f.found.ServerName.fill(c.ServerName, c.Origin("server-name").String())
	f.found.OnlyEndpoints.fill(c.OnlyEndpoints, c.Origin("only-endpoints").String())
	f.endpoints(c.Endpoints, c.Origin("endpoints").String())
	f.certificates(Value{c.CA, c.Origin("ca").String()}, Value{c.Cert, c.Origin("cert").String()}, Value{c.Key, c.Origin("key").String()})
	if f.found.Cluster.Value == "" {
		f.found.Cluster = Value{c.Name, c.At.String()}
	}
}

// directory reads the endpoints and certificate paths from a `lockstepd dev` data directory.
func (f *finder) directory(dir string) error {
	dir = filepath.Join(dir, "client")
	f.note(dir)
	if len(f.found.Endpoints) == 0 {
		file := filepath.Join(dir, fileEndpoints)
		data, err := configfile.Read(file)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w there: start one with `lockstepd dev --data %s`: %w", ErrUnknown, prose.ShellArg(filepath.Dir(dir), "DIR"), err)
		}
		if err != nil {
			return fmt.Errorf("cannot read the endpoints: %w", err)
		}
		endpoints := clean(strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' || r == ',' }))
		if len(endpoints) == 0 {
			return fmt.Errorf("%s lists no endpoints", file)
		}
		f.endpoints(endpoints, dir)
		f.found.DataDir = filepath.Dir(dir)
	}
	f.certificates(Value{filepath.Join(dir, fileCA), dir}, Value{filepath.Join(dir, fileCert), dir}, Value{filepath.Join(dir, fileKey), dir})
	return nil
}

// clean trims the values and drops empty ones.
func clean(values []string) []string {
	var out []string
	for _, v := range values {
		v = strings.TrimSpace(v)
		if v != "" {
			out = append(out, v)
		}
	}
	return out
}
