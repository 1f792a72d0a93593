package nodeconfig

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"lockstep/nodes"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
	"lockstep/transport"
	"lockstep/transport/certs"
)

// Settings is the configuration of one node. options.go documents every field.
type Settings struct {
	NodeID         string
	ClusterName    string
	FederationName string
	Listen         string
	Advertise      string
	Transport      transport.Name
	DataDir        string
	Members        map[string]string
	Operators      []string
	TLS            TLS
	HTTP           struct{ AllowedOrigins []string }
	Redis          Redis
	Admin          Admin
	Alerts         struct{ IgnoredPaths []string }
	Log            struct {
		Level  slog.Level
		Format string
	}
	Audit struct {
		Directory string
		MaxSize   ByteSize
		Retention time.Duration
	}
	// Raft configures timeouts, snapshots and log retention.
	Raft   raftwire.Config
	Disk   struct{ MinFreeSpace, SegmentSize ByteSize }
	Backup struct {
		// SuppressMissingWarning turns off the warning about a cluster without backups.
		SuppressMissingWarning bool
		// Directory is empty if scheduled backups are disabled.
		Directory  string
		Interval   time.Duration
		MaxBackups uint64
	}
	Proxy     struct{ TrustedNetworks []netip.Prefix }
	Bootstrap struct{ FirstToken uint64 }
	Shutdown  struct{ Timeout time.Duration }
}

// TLS holds the PEM file paths for mutual TLS, and the rules that map certificates to identities.
type TLS struct {
	CAFile, CertFile, KeyFile string
	certs.NamingRules
}

// Admin configures the HTTP server for health, status, metrics and profiles.
type Admin struct {
	ListenAddress string
	// CertFile and KeyFile are the server's own PEM files. If they are empty, the server uses the
	// node's certificate.
	CertFile, KeyFile string
	// TokenFile holds a bearer token. Principals lists the clients that may authenticate with a
	// certificate instead.
	TokenFile         string
	AllowedPrincipals []string
	// AllowedHosts lists additional accepted host names, for use behind a local proxy.
	AllowedHosts []string
	EnablePprof  bool
}

// UsesTLS reports whether the admin HTTP server uses TLS. Plain HTTP is only used on loopback addresses.
func (a Admin) UsesTLS() bool { return a.CertFile != "" || !isLoopbackAddress(a.ListenAddress) }

// LoopbackListenWarning returns a warning if the node listens on loopback but advertises a non-loopback
// address. Otherwise it returns "".
func (s *Settings) LoopbackListenWarning() string {
	if !isLoopbackAddress(s.Listen) || isLoopbackAddress(s.AdvertiseAddress()) {
		return ""
	}
	_, port, _ := net.SplitHostPort(s.Listen)
	return "listen is " + s.Listen + ", so this node cannot talk to other machines, although it advertises " + s.AdvertiseAddress() +
		": set listen to 0.0.0.0:" + port
}

func isLoopbackAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// IsWildcardHost reports whether host is a wildcard address, such as 0.0.0.0.
func IsWildcardHost(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// Log formats.
const (
	LogFormatText = "text"
	LogFormatJSON = "json"
)

// DefaultSettings returns the default settings. NodeID, DataDir, Members and the TLS files have no
// default.
func DefaultSettings() Settings {
	node, files := nodes.DefaultConfig(), disk.DefaultConfig()
	s := Settings{ClusterName: "lockstep", Listen: "127.0.0.1:7411", Admin: Admin{ListenAddress: "127.0.0.1:7421"}, Raft: node.Config}
	s.Transport, s.Redis.DatabaseCount = transport.Auto, 16
	s.TLS.ServerName = certs.NodeServerName
	s.Alerts.IgnoredPaths = []string{"/elections", "/rates"}
	s.Log.Level, s.Log.Format = slog.LevelInfo, LogFormatText
	s.Audit.MaxSize, s.Audit.Retention = 256<<20, 90*24*time.Hour
	s.Disk.MinFreeSpace, s.Disk.SegmentSize = ByteSize(files.MinFreeBytes), ByteSize(files.SegmentSize)
	s.Backup.Interval, s.Backup.MaxBackups = 6*time.Hour, 28
	s.Shutdown.Timeout = node.StopTimeout
	return s
}

// AuditDirectory returns the directory of the audit log.
func (s *Settings) AuditDirectory() string {
	return cmp.Or(s.Audit.Directory, filepath.Join(s.DataDir, "audit"))
}

// AdvertiseAddress returns the address at which other nodes and clients reach this node.
func (s *Settings) AdvertiseAddress() string { return cmp.Or(s.Advertise, s.Listen) }
