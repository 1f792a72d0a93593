package repotest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A rule lists the packages of this project that a folder may import, and says why not more.
type rule struct {
	folder string
	may    []string
	why    string
}

// rules is the only place that states which package may import which. A folder without a
// rule follows that of its parent, except that each package in nodes has its own. "nodes/..." allows the folder and everything below it.
var rules = []rule{
	{"internal/probe", []string{}, "every package imports probe, so it imports none"},
	{"engine", []string{"engine/...", "api/lockpath", "internal/probe"}, "the engine is a pure function of its log"},
	{"api/routes", []string{"api/lockpath"}, "clients and engines share the table of routes, so it imports neither"},
	{"api", []string{}, "every package may import the protocol, so it imports none"},
	{
		"transport",
		[]string{"transport/...", "api/...", "internal/ratelimit", "internal/probe", "internal/ratelimit"},
		"transport carries bytes and knows nothing of locks or servers",
	},
	{"tools/skips", []string{}, "it reads the output of go test"},
	{"internal/testenv", []string{}, "the tests of every package may import it"},
	{"internal/testenv", []string{}, "the tests of every package may import it"},
	{"internal/ratelimit", []string{}, "it divides any resource"},
	{"internal/ratelimit", []string{}, "it limits any rate"},
	{"internal/tracecontext", []string{}, "clients, gateways and nodes share the encoding of a span"},
	{"internal/logpos", []string{}, "it says what a position is made of"},
	{"internal/clienthooks", []string{"api/..."}, "clients and recorders share its types, so it imports neither"},
	{"internal/configfile", []string{}, "it knows no options"},
	{"internal/clientconfig", []string{"transport", "internal/configfile"}, "it knows the format of one file, and no connection"},
	{"internal/clientconfig", []string{"transport", "internal/configfile", "internal/clientconfig"}, "it finds a cluster and does not connect"},
	{"client/internal/backend", []string{"api/..."}, "package client imports it"},
	{"client/clienttest", []string{"client/...", "engine/...", "nodes/...", "transport/..."}, "it connects clients to real nodes, for tests"},
	{
		"client",
		[]string{"client/...", "internal/...", "api/...", "transport/...", "api/routes"},
		"a client sees the service through its protocol only",
	},
	{"linearizability", []string{"linearizability/..."}, "an oracle that shares code with what it checks proves nothing"},
	{"tools/generate", []string{"api/..."}, "it reads the packages for which it writes as text, so it runs while they do not compile"},
	{"transport/certs/pki", []string{"internal/configfile", "transport/certs"}, "it keeps certificates in files"},
	{"internal/localcluster", []string{"transport/certs/pki", "internal/configfile", "transport/..."}, "it lays out a cluster, and starts nothing"},
	{"cmd/internal/acledit", []string{"client/...", "engine/..."}, "it edits access control lists, and prints nothing"},
	{
		"cmd/internal/render",
		[]string{"api/...", "client/...", "engine", "api/routes", "internal/...", "nodes/backup"},
		"it prints, and runs no command",
	},
	{"cmd/internal/backupfiles", []string{"api/...", "nodes/backup"}, "it keeps backups in files, and reaches no cluster"},
	{"cmd/internal/cmdline", []string{}, "it writes the manual of any command"},
	{"internal/prose", []string{}, "it escapes any string"},
	{"internal/prose", []string{}, "it formats any duration or count"},
	{"internal/diagnosis", []string{"api/...", "internal/prose"}, "nodes and commands share its findings, so it imports neither"},
	{"cmd/internal/cmdline", []string{}, "it parses durations"},
	{"cmd/internal/cmdline", []string{}, "it corrects the spelling of any command"},
	{"cmd/internal/validate", []string{}, "both binaries use it, so it must not link the server"},
	{"cmd/internal/version", []string{}, "it reads the build information"},
	{"cmd/internal/nodeconfig", []string{"internal/...", "nodes/...", "transport/..."}, "it reads the options of a node, and starts none"},
	{"cmd/lockstepd/internal/livenodes", []string{"cmd/internal/version", "nodes/peers", "api/...", "transport/..."}, "it only asks which nodes still run"},
	{"internal/localcluster", []string{}, "it starts any program"},
	{"chaos/process", []string{
		"chaos/...", "client/...", "transport/...", "api/...", "internal/probe", "linearizability/...", "internal/localcluster", "internal/localcluster",
		"internal/clienthooks",
	}, "it starts commands and imports none"},
	{"chaos/random", []string{}, "a random stream depends on the seed alone"},
	{"chaos/planfield", []string{"chaos/random"}, "it prints and parses values of any meaning"},
	{"chaos/fault", []string{"chaos/planfield", "chaos/random"}, "faults reach the cluster through an interface, and know no plan"},
	{"chaos/limits", []string{}, "it only names limits"},
	{"chaos/plan", []string{"chaos/limits", "chaos/fault", "chaos/planfield", "chaos/random"}, "a plan only says what happens"},
	{
		"chaos/nemesis",
		[]string{"chaos/plan", "chaos/fault", "chaos/random", "linearizability/history"},
		"it injects the faults of a plan, whatever the target is",
	},
	{
		"chaos",
		[]string{"chaos/...", "client/...", "internal/...", "transport/...", "api/...", "internal/probe", "linearizability/..."},
		"clients and their recorders need no server",
	},
	{"sim", []string{
		"sim/...", "chaos/...", "linearizability/...", "client/...", "nodes/...", "engine/...", "transport/...", "api/...", "internal/probe",
		"gateway/redis", "gateway/httpapi",
	}, "the simulator needs no command"},
	{
		"gateway/redis",
		[]string{"gateway/redis/lua", "nodes/serve", "nodes/fairshare", "engine", "api/...", "transport", "transport/certs", "transport/clocks"},
		"a gateway translates for Handle, and reaches neither the log nor a socket",
	},
	{
		"gateway",
		[]string{
			"nodes/serve", "nodes/group/watch", "engine", "engine/logtime", "api/...", "transport", "transport/certs", "transport/password",
			"internal/tracecontext",
			"gateway/webui", "internal/ratelimit",
		},
		"a gateway translates for Handle, and reaches neither the log nor a socket",
	},
	{"gateway/webui", []string{}, "the page reaches a cluster through the public API alone"},
	{"gateway/loopback", []string{"gateway/webui", "transport/certs", "api/...", "api/routes"}, "it relays, and reads only routes"},
	{"docs/examples", []string{"client", "client/cache"}, "examples import what users import"},
	{"gateway/redis/lua", []string{}, "a script reaches nothing but the host that is handed in"},
	{"docs", []string{}, "it turns text into text"},
	{"cmd", nil, ""},
	{"e2e", nil, ""},

	// Inside nodes: each row may use the rows above it, as far as it lists them.
	{"nodes/fairshare", []string{"internal/ratelimit"}, "it counts what clients use, whatever that is"},
	{"nodes/snapshotfile", []string{}, "backup files use this format, and the CLI must not link Raft"},
	{"nodes/splitbrain", []string{"api/..."}, "it weighs evidence that is handed in"},
	{"nodes/group/expiry", []string{"engine/...", "internal/probe"}, "silence is arithmetic on clocks that are handed in"},
	{"nodes/group/quorum", []string{"internal/probe"}, "a quorum check needs answers of voters, not Raft itself"},
	{"nodes/group/detector", []string{"api/...", "internal/probe"}, "it asks nodes through functions that are handed in"},
	{
		"nodes/peers",
		[]string{"nodes/fairshare", "api/...", "transport/...", "internal/probe", "internal/ratelimit"},
		"connections between nodes know nothing of what they carry",
	},
	{
		"nodes/peerrpc",
		[]string{"nodes/peers", "api/...", "transport/...", "internal/probe"},
		"it sends requests over connections between nodes",
	},
	{
		"nodes/group/raftwire",
		[]string{"nodes/group/raftwire/...", "nodes/peers", "nodes/snapshotfile", "transport/...", "api/...", "internal/probe"},
		"only raftwire knows hashicorp/raft, and it knows nothing of locks",
	},
	{
		"nodes/disk",
		[]string{"nodes/disk/...", "nodes/group/raftwire", "transport/...", "internal/configfile", "internal/probe"},
		"stores hold bytes for raftwire",
	},
	{
		"nodes/disk/offline",
		[]string{"nodes/disk", "nodes/group/epoch", "nodes/group/raftwire", "engine/..."},
		"it begins epochs in the directories of stopped nodes",
	},
	{
		"nodes/identity",
		[]string{"nodes/group/raftwire", "nodes/splitbrain", "api/...", "internal/probe"},
		"it decides which nodes belong to one cluster, before Raft starts",
	},
	{"nodes/group/replica", []string{"nodes/group/raftwire", "engine/...", "internal/probe"}, "it applies the log to the engine"},
	{
		"nodes/group/epoch",
		[]string{"nodes/identity", "nodes/group/raftwire", "nodes/group/replica", "engine/..."},
		"it writes the first state of an epoch to stores that are handed in",
	},
	{"nodes/backup", []string{"nodes/snapshotfile", "engine/...", "internal/ratelimit"}, "a file format knows no servers"},
	{
		"nodes/group/propose",
		[]string{"nodes/fairshare", "nodes/group/raftwire", "nodes/group/replica", "engine/...", "internal/probe"},
		"it turns commands into log entries",
	},
	{"nodes/inspect/describe", []string{"engine", "api/...", "internal/prose", "internal/prose"}, "it turns facts into sentences"},
	{"nodes/protoconv", []string{"engine/...", "api/...", "transport/..."}, "it translates between the protocol and the engine"},
	{
		"nodes/group/watch",
		[]string{
			"nodes/fairshare", "nodes/group/replica", "nodes/protoconv", "engine/...", "api/...", "transport/...", "internal/probe", "internal/ratelimit",
		},
		"watches need applied entries only",
	},
	{
		"nodes/audit",
		[]string{"nodes/group/replica", "nodes/fairshare", "engine/...", "api/...", "internal/ratelimit"},
		"it says what the audit log records, and touches no file",
	},
	{"nodes/audit/auditlog", []string{"nodes/audit", "nodes/disk", "internal/ratelimit"}, "it stores audit records in files"},
	{"nodes/group/leadership", []string{
		"nodes/group/expiry", "nodes/group/quorum", "nodes/group/propose", "nodes/group/replica",
		"nodes/group/raftwire", "engine/...", "transport/...", "internal/probe",
	}, "it holds everything that ends with a term"},
	{"nodes/inspect/attempts", []string{"nodes/fairshare", "engine", "engine/mode"}, "it counts rejections that are handed in"},
	{"nodes/inspect/search", []string{"nodes/inspect/attempts", "engine", "api/..."}, "it searches a view, and knows no connections"},
	{"nodes/spans", []string{
		"nodes/group/propose", "nodes/group/replica", "engine/...", "api/...", "transport/clocks", "internal/ratelimit", "internal/tracecontext",
	}, "it describes what has happened, and decides nothing about locks"},
	{"nodes/serve", []string{
		"nodes/inspect/attempts", "nodes/inspect/search", "nodes/spans",
		"nodes/audit", "nodes/group/leadership", "nodes/group/expiry", "nodes/group/quorum", "nodes/splitbrain",
		"nodes/group/propose", "nodes/peerrpc", "nodes/peers", "nodes/group/raftwire", "nodes/group/replica",
		"nodes/fairshare", "nodes/protoconv", "nodes/backup", "engine/...", "api/...", "transport/...", "internal/probe", "internal/ratelimit",
		"nodes/inspect/describe", "internal/diagnosis",
	}, "it serves clients and reaches no disk"},
	{"nodes/nodestest", []string{"nodes/...", "engine/...", "api/...", "transport/..."}, "it runs whole nodes, for tests"},
	{"cmd/lockstepd/internal/adminserver", []string{"nodes", "api/..."}, "health checks need no lock"},
	{
		"nodes",
		[]string{"nodes/...", "engine/...", "api/...", "transport/...", "internal/probe"},
		"a server needs no client, and nothing imports a command",
	},
}

// forbidden lists single imports that the rules above would allow, or that come from outside.
var forbidden = []struct{ folder, except, imported, why string }{
	{"nodes", "nodes/disk", "lockstep/nodes/disk", "stores are handed in: the simulator brings its own"},
	{"nodes", "nodes/disk", "lockstep/nodes/disk/stores", "stores are handed in: the simulator brings its own"},
	{"nodes", "nodes/disk", "lockstep/nodes/audit/auditlog", "the audit log is handed in: the simulator has no files"},
	{"sim", "", "lockstep/nodes/disk", "it opens real directories; the simulator hands its files to nodes/disk/stores"},
	{"nodes", "nodes/disk", "lockstep/transport/quic", "the network is handed in: the simulator brings its own"},
	{"nodes", "nodes/disk", "github.com/hashicorp/raft-wal", "only nodes/disk may reach a disk"},
	{"nodes", "nodes/disk", "go.etcd.io/bbolt", "only nodes/disk may reach a disk, and this does not compile for the simulator"},
	{"nodes/audit", "", "os", "the files of the audit log are handed in: the simulator has none"},
	{"nodes", "nodes/disk", "net", "only a Network that is handed in may reach a socket"},
	{"nodes", "", "lockstep/transport/tcp", "the network is handed in: the simulator brings its own"},
	{"nodes", "", "lockstep/transport/quictcp", "the network is handed in: the simulator brings its own"},
	{"client", "client/open.go", "lockstep/transport/quictcp", "the client takes a Network; only Open brings the real one"},
	{"client", "", "lockstep/transport/quic", "only transport/quictcp chooses a transport"},
	{"client", "", "lockstep/transport/tcp", "only transport/quictcp chooses a transport"},
	{"client", "", "lockstep/internal/localcluster", "the client starts no cluster"},
	{"client", "", "net", "the client takes a Network"},
	{"engine", "", "os", "the engine does no I/O"},
	{"engine", "", "net", "the engine does no I/O"},
	{"engine", "", "log", "the engine does not log: it returns events"},
	{"engine", "", "log/slog", "the engine does not log: it returns events"},
	{"engine", "", "math/rand/v2", "chance reaches the engine only as a generator in its state"},
	{"engine", "", "hash/maphash", "its seed differs between processes, so replicas would disagree"},
	{
		".", "cmd/lockstepd", "github.com/prometheus/client_golang/prometheus",
		"only lockstepd serves metrics: clients and the simulator need none",
	},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/lockcmd", "command groups share code through cli and query"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/inspectcmd", "command groups share code through cli and query"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/admincmd", "command groups share code through cli and query"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/configcmd", "command groups share code through cli and query"},
	{".", "cmd/lockstepd", "go.opentelemetry.io/otel/sdk/trace", "only lockstepd exports spans: clients and nodes use the API alone"},
	{".", "cmd/lockstep", "charm.land/bubbletea/v2", "only lockstep draws on a terminal"},
	{".", "", "golang.org/x/time/rate", "use internal/ratelimit: there is one token bucket"},
	{".", "", "math/rand", "use math/rand/v2 with a generator that is handed in"},
	{".", "", "github.com/golang/protobuf", "use google.golang.org/protobuf"},
	{".", "", "gopkg.in/yaml.v3", "use go.yaml.in/yaml/v4"},
}

func TestPackagesImportWhatTheRulesAllow(t *testing.T) {
	chdirToRoot(t)
	seen := map[string]int{}
	forEachImport(t, func(file, imported string) {
		folder := path.Dir(file)
		home := ruleOf(folder)
		require.NotNil(t, home, "%s: no rule for %q; add one here, and the package to the table in ARCHITECTURE.md", file, folder)
		require.False(t, home.folder == "nodes" && folder != "nodes",
			"%s: no rule for %q; say here what this part of a node may import", file, folder)
		seen[home.folder]++
		for _, f := range forbidden {
			if inside(folder, f.folder) && (f.except == "" || !inside(file, f.except)) && imported == f.imported {
				t.Errorf("%s imports %s: %s", file, imported, f.why)
			}
		}
		target, ours := strings.CutPrefix(imported, "lockstep/")
		if !ours || home.may == nil {
			return
		}
		for _, may := range home.may {
			if parent, all := strings.CutSuffix(may, "/..."); target == may || all && inside(target, parent) {
				return
			}
		}
		t.Errorf("%s imports %s: %s", file, imported, home.why)
	})
	for _, r := range rules {
		if r.folder != "internal/probe" && r.folder != "nodes/group/expiry" {
			require.Positive(t, seen[r.folder], "no import seen in %s: the test looks at the wrong place", r.folder)
		}
	}
}

// The CLI is installed on every client machine. Commands that open a data directory belong to lockstepd.
func TestCLIDoesNotLinkTheServer(t *testing.T) {
	chdirToRoot(t)
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./cmd/lockstep")
	out, err := list.Output()
	require.NoError(t, err)
	require.Contains(t, string(out), "\nlockstep/client ")
	server := regexp.MustCompile(`hashicorp/raft|bbolt|^lockstep/nodes$|^lockstep/nodes/(serve|group|disk)(/|$)`)
	for line := range strings.Lines(string(out)) {
		packages := strings.Fields(line)
		for _, imported := range packages[1:] {
			if server.MatchString(imported) && !server.MatchString(packages[0]) {
				t.Errorf("cmd/lockstep links %s through %s", imported, packages[0])
			}
		}
	}
}

// forEachImport calls visit for each import of each production file.
func forEachImport(t *testing.T, visit func(file, imported string)) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			if name := entry.Name(); name != "." &&
				(strings.HasPrefix(name, ".") || name == "testdata" || name == "tools" || name == "data" || name == "bin") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			visit(filepath.ToSlash(file), imported)
		}
		return nil
	}))
}

// ruleOf returns the rule of the longest folder that contains the given one.
func ruleOf(folder string) (found *rule) {
	for i, r := range rules {
		if inside(folder, r.folder) && (found == nil || len(r.folder) > len(found.folder)) {
			found = &rules[i]
		}
	}
	return found
}

// inside reports whether a folder or file is the parent or lies below it. "." is the whole project.
func inside(folder, parent string) bool {
	return folder == parent || parent == "." || strings.HasPrefix(folder, parent+"/")
}
