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
	Node       string
	Cluster    string
	Federation string
	Listen     string
	Advertise  string
	Transport  transport.Name
	Data       string
	Members    map[string]string
	Operators  []string
	TLS        TLS
	HTTP       struct{ Origins []string }
	Redis      Redis
	Admin      Admin
	Alerts     struct{ Ignore []string }
	Log        struct {
		Level  slog.Level
		Format string
	}
	Audit struct {
		Directory string
		Size      Bytes
		Keep      time.Duration
	}
	// Raft configures timeouts, snapshots and log retention.
	Raft   raftwire.Config
	Disk   struct{ MinFree, SegmentSize Bytes }
	Backup struct {
		// Optional turns off the warning about a cluster without backups.
		Optional bool
		// Directory is empty if scheduled backups are disabled.
		Directory string
		Every     time.Duration
		Keep      uint64
	}
	Proxy struct{ From []netip.Prefix }
	Form  struct{ FirstToken uint64 }
	Stop  struct{ Timeout time.Duration }
}

// TLS holds the PEM file paths for mutual TLS, and the rules that map certificates to identities.
type TLS struct {
	CA, Certificate, Key string
	certs.NamingRules
}

// Admin configures the HTTP server for health, status, metrics and profiles.
type Admin struct {
	Listen string
	// Certificate and Key are the paths of the server's own PEM files. If they are empty, the server
	// uses the node's certificate.
	Certificate, Key string
	// Token is the path to a bearer token file. Principals lists the clients that may authenticate with
	// a certificate instead.
	Token      string
	Principals []string
	// Hosts lists additional accepted host names, for use behind a local proxy.
	Hosts []string
	Pprof bool
}

// TLS reports whether the admin HTTP server uses TLS. Plain HTTP is only used on loopback addresses.
func (a Admin) TLS() bool { return a.Certificate != "" || !loopback(a.Listen) }

// ListenWarning returns a warning if the node listens on loopback but advertises a non-loopback
// address. Otherwise it returns "".
func (s *Settings) ListenWarning() string {
	if !loopback(s.Listen) || loopback(s.AdvertiseAddress()) {
		return ""
	}
	_, port, _ := net.SplitHostPort(s.Listen)
	return "listen is " + s.Listen + ", so this node cannot talk to other machines, although it advertises " + s.AdvertiseAddress() +
		": set listen to 0.0.0.0:" + port
}

// loopback reports whether only processes on this machine can reach the address.
func loopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// Anywhere reports whether host is a wildcard address, such as 0.0.0.0.
func Anywhere(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// Log formats.
const (
	FormatText = "text"
	FormatJSON = "json"
)

// Default returns the default settings. Node, Data, Members and the TLS files have no default.
func Default() Settings {
	node, files := nodes.DefaultConfig(), disk.DefaultConfig()
	s := Settings{Cluster: "lockstep", Listen: "127.0.0.1:7411", Admin: Admin{Listen: "127.0.0.1:7421"}, Raft: node.Config}
	s.Transport, s.Redis.Databases = transport.Auto, 16
	s.TLS.ServerName = certs.NodeServerName
	s.Alerts.Ignore = []string{"/elections", "/rates"}
	s.Log.Level, s.Log.Format = slog.LevelInfo, FormatText
	s.Audit.Size, s.Audit.Keep = 256<<20, 90*24*time.Hour
	s.Disk.MinFree, s.Disk.SegmentSize = Bytes(files.MinFreeBytes), Bytes(files.SegmentSize)
	s.Backup.Every, s.Backup.Keep = 6*time.Hour, 28
	s.Stop.Timeout = node.StopTimeout
	return s
}

// AuditDirectory returns the directory of the audit log.
func (s *Settings) AuditDirectory() string {
	return cmp.Or(s.Audit.Directory, filepath.Join(s.Data, "audit"))
}

// AdvertiseAddress returns the address at which other nodes and clients reach this node.
func (s *Settings) AdvertiseAddress() string { return cmp.Or(s.Advertise, s.Listen) }
