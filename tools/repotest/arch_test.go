package repotest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An importRule lists the project packages that a directory may import, with the reason for the
// restriction.
type importRule struct {
	dir            string
	allowedImports []string
	reason         string
}

// importRules states which package may import which, from the lowest layer up. A directory without a rule
// follows its parent's, except that each package in nodes needs its own. "nodes/..." allows that
// directory and everything below it.
var importRules = []importRule{
	{"internal", []string{}, "every layer uses these packages, so they import none"},
	{"internal/clientapi", []string{
		"api/...", "transport", "transport/clocks",
	}, "package client and its callers share its types, so it imports neither"},
	{"internal/clientext", []string{"client", "internal/clientapi"}, "it only exposes what package client hides from applications"},
	{"internal/clientconfig", []string{"internal/configfile", "internal/prose", "transport"}, "it resolves a cluster, and does not connect"},
	{"internal/diagnosis", []string{"api/...", "internal/prose"}, "nodes and commands share it, so it imports neither"},
	{"internal/localcluster", []string{"internal/configfile", "transport/..."}, "it runs nodes as processes, and does not link them"},

	{"api", []string{}, "every package may import the protocol, so it imports none"},
	{"api/health", []string{"api/lockstep/v1"}, "nodes and clients share the list of problems, so it imports neither"},
	{"api/routes", []string{"api/capacity", "api/lockpath"}, "clients and engines share the table of routes, so it imports neither"},

	{"engine", []string{
		"api/capacity", "api/lockpath", "api/routes", "engine/...", "internal/testprobe",
	}, "the engine is a pure function of its log"},

	{"transport", []string{
		"api/...", "internal/testprobe", "internal/ratelimit", "transport/...",
	}, "transport carries bytes and knows nothing of locks or servers"},
	{"transport/certs/pki", []string{"internal/configfile", "transport/certs"}, "it keeps certificates in files"},

	{"nodes", []string{
		"api/...", "engine/...", "internal/prose", "internal/diagnosis", "internal/testprobe", "nodes/...", "transport/...",
	}, "a server needs no client, and nothing imports a command"},
	{"nodes/audit", []string{
		"api/...", "engine/...", "internal/ratelimit", "nodes/fairshare", "nodes/group/replica",
	}, "it says what the audit log records, and touches no file"},
	{"nodes/audit/auditlog", []string{"internal/ratelimit", "nodes/audit", "nodes/disk"}, "it stores audit records in files"},
	{"nodes/backup", []string{"engine/...", "internal/ratelimit", "nodes/snapshotfile"}, "a file format knows no servers"},
	{"nodes/disk", []string{
		"internal/configfile", "internal/testprobe", "nodes/disk/...", "nodes/group/raftwire", "transport/...",
	}, "stores hold bytes for raftwire"},
	{"nodes/disk/offline", []string{
		"engine/...", "nodes/disk", "nodes/group/recovery", "nodes/group/raftwire",
	}, "it begins epochs in the directories of stopped nodes"},
	{"nodes/fairshare", []string{"api/capacity", "internal/ratelimit"}, "it counts what clients use, whatever that is"},
	{"nodes/group/detector", []string{"api/...", "internal/testprobe"}, "it asks nodes through functions that are injected"},
	{"nodes/group/recovery", []string{
		"engine/...", "nodes/group/raftwire", "nodes/group/replica", "nodes/identity",
	}, "it writes the first state of an epoch to stores that are injected"},
	{"nodes/group/expiry", []string{"engine/...", "internal/testprobe"}, "silence is arithmetic on clocks that are injected"},
	{"nodes/group/leadership", []string{
		"api/capacity", "engine/...", "internal/testprobe", "nodes/group/expiry", "nodes/group/propose", "nodes/group/quorum",
		"nodes/group/raftwire", "nodes/group/replica", "transport/...",
	}, "it holds everything that ends with a term"},
	{"nodes/group/propose", []string{
		"api/capacity", "engine/...", "internal/testprobe", "nodes/fairshare", "nodes/group/raftwire", "nodes/group/replica",
	}, "it turns commands into log entries"},
	{"nodes/group/quorum", []string{"api/capacity", "internal/testprobe"}, "a quorum check needs responses of voters, not Raft itself"},
	{"nodes/group/raftwire", []string{
		"api/...", "internal/testprobe", "nodes/group/raftwire/...", "nodes/peers", "nodes/snapshotfile", "transport/...",
	}, "only raftwire knows hashicorp/raft, and it knows nothing of locks"},
	{"nodes/group/replica", []string{"engine/...", "internal/testprobe", "nodes/group/raftwire"}, "it applies the log to the engine"},
	{"nodes/group/watch", []string{
		"api/...", "engine/...", "internal/testprobe", "internal/ratelimit", "nodes/fairshare", "nodes/group/replica",
		"nodes/protoconv", "transport/...",
	}, "watches need applied entries only"},
	{"nodes/identity", []string{
		"api/...", "internal/testprobe", "nodes/group/raftwire", "nodes/splitbrain",
	}, "it decides which nodes belong to one cluster, before Raft starts"},
	{"nodes/inspect/attempts", []string{"engine", "engine/mode", "nodes/fairshare"}, "it counts rejections that are injected"},
	{"nodes/inspect/describe", []string{"api/...", "engine", "internal/prose"}, "it turns facts into sentences"},
	{"nodes/inspect/search", []string{"api/...", "engine", "nodes/inspect/attempts"}, "it searches a view, and knows no connections"},
	{"nodes/nodestest", []string{"api/...", "engine/...", "nodes/...", "transport/..."}, "it runs whole nodes, for tests"},
	{"nodes/peerrpc", []string{
		"api/...", "internal/testprobe", "nodes/peers", "transport/...",
	}, "it sends requests over connections between nodes"},
	{"nodes/peers", []string{
		"api/...", "internal/testprobe", "internal/ratelimit", "nodes/fairshare", "transport/...",
	}, "connections between nodes know nothing of what they carry"},
	{"nodes/protoconv", []string{"api/...", "engine/...", "transport/..."}, "it translates between the protocol and the engine"},
	{"nodes/schedule", []string{}, "it derives run IDs from its arguments alone"},
	{"nodes/serve", []string{
		"api/...", "engine/...", "internal/diagnosis", "internal/testprobe", "internal/ratelimit", "nodes/audit",
		"nodes/backup", "nodes/fairshare", "nodes/group/expiry", "nodes/group/leadership", "nodes/group/propose",
		"nodes/group/quorum", "nodes/group/raftwire", "nodes/group/replica", "nodes/inspect/attempts",
		"nodes/inspect/describe", "nodes/inspect/search", "nodes/peerrpc", "nodes/peers", "nodes/protoconv", "nodes/spans",
		"nodes/schedule", "nodes/splitbrain", "transport/...",
	}, "it serves clients and reaches no disk"},
	{"nodes/snapshotfile", []string{}, "backup files use this format, and the CLI must not link Raft"},
	{"nodes/spans", []string{
		"api/...", "engine/...", "internal/ratelimit", "internal/tracecontext", "nodes/group/propose",
		"nodes/group/replica", "transport/clocks",
	}, "it describes what has happened, and decides nothing about locks"},
	{"nodes/splitbrain", []string{"api/..."}, "it weighs evidence that is injected"},

	{"gateway", []string{
		"api/...", "engine", "engine/logtime", "gateway/apierror", "gateway/webui", "gateway/wirejson", "internal/prose",
		"internal/tracecontext", "nodes/group/watch", "nodes/serve", "transport", "transport/authn", "transport/certs",
		"transport/password",
	}, "a gateway translates for Handle, and reaches neither the log nor a socket"},
	{"gateway/apierror", []string{}, "the CLI links it without the server"},
	{"gateway/uiproxy", []string{"api/...", "gateway/apierror", "gateway/webui", "transport/certs"}, "it relays, and reads only routes"},
	{"gateway/redis", []string{
		"api/...", "engine", "gateway/redis/lua", "internal/prose", "nodes/fairshare", "nodes/serve", "transport",
		"transport/authn", "transport/certs", "transport/clocks",
	}, "a gateway translates for Handle, and reaches neither the log nor a socket"},
	{"gateway/redis/lua", []string{}, "a script reaches nothing but the host that is injected"},
	{"gateway/webui", []string{}, "the web UI uses only the public API"},

	{"client", []string{
		"api/...", "client/...", "internal/clientapi", "internal/clientconfig", "internal/clientext", "internal/configfile",
		"internal/logpos", "internal/prose", "internal/testprobe", "internal/tracecontext", "transport/...",
	}, "a client sees the service through its protocol only"},
	{"client/clienttest", []string{
		"api/routes", "client/...", "engine/...", "internal/clientapi", "internal/clientext", "nodes/...", "transport/...",
	}, "it connects clients to real nodes, for tests"},

	{"cmd", nil, ""},
	{"cmd/internal", []string{}, "all binaries link these helpers"},
	{"cmd/internal/acledit", []string{
		"api/lockpath", "client/...", "engine/...", "internal/configfile", "transport/password",
	}, "it edits ACLs, and prints nothing"},
	{"cmd/internal/backupfiles", []string{"api/...", "nodes/backup"}, "it keeps backups in files, and reaches no cluster"},
	{"cmd/internal/clidoc", []string{"internal/docgen"}, "it only formats help text"},
	{"cmd/internal/nodeconfig", []string{
		"cmd/internal/...", "internal/...", "nodes/...", "transport/...",
	}, "it reads the options of a node, and starts none"},
	{"cmd/internal/render", []string{
		"api/...", "client/...", "cmd/internal/...", "engine", "internal/...", "nodes/backup",
	}, "it prints, and runs no command"},
	{"cmd/lockstepd/internal/livenodes", []string{
		"api/...", "cmd/internal/version", "nodes/peers", "transport/...",
	}, "it only asks which nodes still run"},

	{"linearizability", []string{"linearizability/..."}, "an oracle that shares code with what it checks proves nothing"},

	{"chaos", []string{
		"api/...", "chaos/...", "client/...", "internal/...", "linearizability/...", "transport/...",
	}, "clients and their recorders need no server"},
	{"chaos/fault", []string{"chaos/planfield", "chaos/random"}, "faults reach the cluster through an interface, and know no plan"},
	{"chaos/tinylimits", []string{}, "it only names limits"},
	{"chaos/nemesis", []string{
		"chaos/fault", "chaos/plan", "chaos/random", "linearizability/history",
	}, "it injects the faults of a plan, whatever the target is"},
	{"chaos/plan", []string{"chaos/fault", "chaos/tinylimits", "chaos/planfield", "chaos/random"}, "a plan only says what happens"},
	{"chaos/planfield", []string{"chaos/random"}, "it prints and parses values of any meaning"},
	{"chaos/process", []string{
		"api/...", "chaos/...", "client/...", "internal/clientapi", "internal/clientext", "internal/localcluster", "internal/testprobe",
		"linearizability/...", "transport/...",
	}, "it starts commands and imports none"},
	{"chaos/random", []string{}, "a random stream depends on the seed alone"},

	{"sim", []string{
		"api/...", "chaos/...", "client/...", "engine/...", "gateway/httpapi", "gateway/redis", "internal/clientapi",
		"internal/clientext", "internal/testprobe", "linearizability/...", "nodes/...", "sim/...", "transport/...",
	}, "the simulator needs no command"},

	{"e2e", nil, ""},

	{"docs", []string{}, "it turns text into text"},
	{"docs/examples", []string{"client", "client/cache", "client/members"}, "examples import what users import"},

	{"tools", []string{}, "tools work on source text and test output"},
	{"tools/generate", []string{"api/..."}, "it reads the packages for which it writes as text, so it runs while they do not compile"},
}

// forbiddenImports lists exceptions to the rules above, and banned external imports.
var forbiddenImports = []struct{ dir, exemptPaths, importPath, reason string }{
	{"nodes", "nodes/disk nodes/audit/auditlog", "lockstep/nodes/disk", "stores are injected: the simulator brings its own"},
	{"nodes", "nodes/disk", "lockstep/nodes/disk/stores", "stores are injected: the simulator brings its own"},
	{"nodes", "", "lockstep/nodes/audit/auditlog", "the audit log is injected: the simulator has no files"},
	{"sim", "", "lockstep/nodes/disk", "it opens real directories; the simulator hands its files to nodes/disk/stores"},
	{"nodes", "nodes/disk", "lockstep/transport/quic", "the network is injected: the simulator brings its own"},
	{"nodes", "nodes/disk", "github.com/hashicorp/raft-wal", "only nodes/disk may reach a disk"},
	{"nodes", "nodes/disk", "go.etcd.io/bbolt", "only nodes/disk may reach a disk, and this does not compile for the simulator"},
	{"nodes/audit", "nodes/audit/auditlog", "os", "the files of the audit log are injected: the simulator has none"},
	{"nodes", "nodes/disk", "net", "only a Network that is injected may reach a socket"},
	{"nodes", "", "lockstep/transport/tcp", "the network is injected: the simulator brings its own"},
	{"nodes", "nodes/nodestest", "lockstep/transport/quictcp", "the network is injected: the simulator brings its own"},
	{"client", "client/open.go", "lockstep/transport/quictcp", "the client takes a Network; only Open brings the real one"},
	{"client", "", "lockstep/transport/quic", "only transport/quictcp chooses a transport"},
	{"client", "", "lockstep/transport/tcp", "only transport/quictcp chooses a transport"},
	{"client", "", "net", "the client takes a Network"},
	{"nodes", "", "lockstep/transport/certs/pki", "certificates are injected: the simulator has no files"},
	{"client", "", "lockstep/transport/certs/pki", "the client issues no certificates"},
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
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/lockcmd", "command groups share code through cli and multiread"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/inspectcmd", "command groups share code through cli and multiread"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/admincmd", "command groups share code through cli and multiread"},
	{"cmd/lockstep/internal", "", "lockstep/cmd/lockstep/internal/configcmd", "command groups share code through cli and multiread"},
	{".", "cmd/lockstepd", "go.opentelemetry.io/otel/sdk/trace", "only lockstepd exports spans: clients and nodes use the API alone"},
	{
		".", "client chaos/process chaos/trafficlog chaos/workload cmd/lockstep/internal/lockcmd internal/clientext sim/world",
		"lockstep/internal/clientapi", "use the public client API",
	},
	{".", "cmd/lockstep", "charm.land/bubbletea/v2", "only lockstep draws on a terminal"},
	{".", "sim/simtest cmd/lockstep-sim", "lockstep/sim/wasm", "Wasmtime takes several seconds to link into each binary"},
	{".", "", "golang.org/x/time/rate", "use internal/ratelimit: there is one token bucket"},
	{".", "", "math/rand", "use math/rand/v2 with a generator that is injected"},
	{".", "", "github.com/golang/protobuf", "use google.golang.org/protobuf"},
	{".", "", "gopkg.in/yaml.v3", "use go.yaml.in/yaml/v4"},
}

func TestImportRules(t *testing.T) {
	chdirToRoot(t)
	seen := map[string]int{}
	forEachImport(t, func(file, imported string) {
		dir := path.Dir(file)
		rule := importRuleFor(dir)
		require.NotNil(t, rule, "%s: no rule for %q; add one here, and the package to ARCHITECTURE.md", file, dir)
		require.False(t, rule.dir == "nodes" && dir != "nodes",
			"%s: no rule for %q; say here what this part of a node may import", file, dir)
		seen[rule.dir]++
		for _, f := range forbiddenImports {
			exempt := slices.ContainsFunc(strings.Fields(f.exemptPaths), func(except string) bool { return isWithinDir(file, except) })
			if isWithinDir(dir, f.dir) && !exempt && imported == f.importPath {
				t.Errorf("%s imports %s: %s", file, imported, f.reason)
			}
		}
		target, ours := strings.CutPrefix(imported, "lockstep/")
		if !ours || rule.allowedImports == nil {
			return
		}
		for _, allowed := range rule.allowedImports {
			if parent, all := strings.CutSuffix(allowed, "/..."); target == allowed || all && isWithinDir(target, parent) {
				return
			}
		}
		t.Errorf("%s imports %s: %s", file, imported, rule.reason)
	})
	for _, r := range importRules {
		if r.dir != "nodes/group/expiry" {
			require.Positive(t, seen[r.dir], "no import seen in %s: the test looks at the wrong place", r.dir)
		}
	}
}

// Low-level packages may use only the parts of internal that import no other project package.
func TestLowLayersImportOnlyLeafInternalPackages(t *testing.T) {
	chdirToRoot(t)
	forEachImport(t, func(file, imported string) {
		target := strings.TrimPrefix(imported, "lockstep/")
		if isWithinDir(target, "internal") && (isWithinDir(file, "api") || isWithinDir(file, "engine") || isWithinDir(file, "transport")) {
			assert.Empty(t, importRuleFor(target).allowedImports, "%s imports %s, which may import a higher layer", file, target)
		}
	})
}

func TestArchitectureListsEveryPackage(t *testing.T) {
	chdirToRoot(t)
	text, err := os.ReadFile("ARCHITECTURE.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## Packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	// Each line has a name and a description. Two spaces of indentation mark a subdirectory.
	listed := map[string]bool{}
	var parents []string
	for _, line := range regexp.MustCompile(`(?m)^( *)([\w/-]+)  +\S`).FindAllStringSubmatch(section, -1) {
		parents = append(parents[:len(line[1])/2], line[2])
		listed[path.Join(parents...)] = true
		assert.DirExists(t, path.Join(parents...))
	}
	forEachImport(t, func(file, _ string) {
		if dir := path.Dir(file); !listed[dir] && !isWithinDir(dir, "docs/examples") {
			t.Errorf("add %s to ARCHITECTURE.md", dir)
			listed[dir] = true
		}
	})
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

func forEachImport(t *testing.T, visit func(file, imported string)) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			skipped := slices.Contains([]string{"testdata", "data", "bin", "node_modules"}, entry.Name())
			if file != "." && (skipped || strings.HasPrefix(entry.Name(), ".") || isModule(file)) {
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

func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// importRuleFor returns the most specific rule for dir.
func importRuleFor(dir string) (found *importRule) {
	for i, r := range importRules {
		if isWithinDir(dir, r.dir) && (found == nil || len(r.dir) > len(found.dir)) {
			found = &importRules[i]
		}
	}
	return found
}

// isWithinDir reports whether dir is parent or one of its descendants. "." matches the whole project.
func isWithinDir(dir, parent string) bool {
	return dir == parent || parent == "." || strings.HasPrefix(dir, parent+"/")
}
