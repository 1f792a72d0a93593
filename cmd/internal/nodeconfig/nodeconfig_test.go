package nodeconfig

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/disk"
)

const fullConfigYAML = `node: n1
cluster: dev
listen: 127.0.0.1:7411
data: data
members:
  n1: 127.0.0.1:7411
  n2: 127.0.0.1:7412
tls:
  ca: pki/ca.pem
  certificate: /etc/lockstep/node.pem
  key: /etc/lockstep/node-key.pem
raft:
  heartbeat-timeout: 1s
  election-timeout: 2s
disk:
  min-free: 1GiB
log:
  level: warn
`

func loadFromYAML(t *testing.T, content string) (*Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
	l := New()
	return l, l.ReadFile(file)
}

func TestReadsWholeFile(t *testing.T) {
	l, err := loadFromYAML(t, fullConfigYAML)
	require.NoError(t, err)
	require.NoError(t, l.Validate())
	assert.Equal(t, "n1", l.NodeID)
	assert.Equal(t, map[string]string{"n1": "127.0.0.1:7411", "n2": "127.0.0.1:7412"}, l.Members)
	assert.Equal(t, time.Second, l.Raft.HeartbeatTimeout)
	assert.Equal(t, ByteSize(1<<30), l.Disk.MinFreeSpace)
	assert.Equal(t, 750*time.Millisecond, l.Raft.LeaderLease, "untouched options keep their defaults")
	dir := filepath.Dir(l.File)
	assert.Equal(t, filepath.Join(dir, "data"), l.DataDir, "relative paths are relative to the file")
	assert.Equal(t, filepath.Join(dir, "pki/ca.pem"), l.TLS.CAFile)
	assert.Equal(t, "/etc/lockstep/node.pem", l.TLS.CertFile)
}

func TestReadsListsOfNames(t *testing.T) {
	for name, file := range map[string]string{
		"list":  "operators: [alice, ops-*]\nadmin:\n  principals: [alice, ops-*]\n  hosts: [alice, ops-*]\n",
		"value": "operators: alice, ops-*\nadmin:\n  principals: alice, ops-*\n  hosts: alice, ops-*\n",
	} {
		t.Run(name, func(t *testing.T) {
			l, err := loadFromYAML(t, file)
			require.NoError(t, err)
			assert.Equal(t, []string{"alice", "ops-*"}, l.Operators)
			assert.Equal(t, []string{"alice", "ops-*"}, l.Admin.AllowedPrincipals)
			assert.Equal(t, []string{"alice", "ops-*"}, l.Admin.AllowedHosts)
		})
	}
	l, err := loadFromYAML(t, "operators: \"\"\n")
	require.NoError(t, err)
	assert.Empty(t, l.Operators, "nobody")
}

// Each error must include the key, the line number and a suggested fix.
func TestRejectsBadFiles(t *testing.T) {
	for _, c := range []struct{ name, file, want string }{
		{"typo", "nodee: n1\n", `node.yaml:1: nodee: no such option (did you mean "node"?)`},
		{
			"typo in a group", "raft:\n  heartbeat-timeot: 1s\n",
			`node.yaml:2: raft.heartbeat-timeot: no such option (did you mean "raft.heartbeat-timeout"?)`,
		},
		{"underscores", "raft:\n  heartbeat_timeout: 1s\n", `did you mean "raft.heartbeat-timeout"?`},
		{"typo in the group's name", "rafft:\n  leader-lease: 1s\n", `node.yaml:1: rafft: no such option (did you mean "raft"?)`},
		{"group forgotten", "certificate: x.pem\n", `did you mean "tls.certificate"?`},
		{"nothing near", "colour: red\n", `colour: no such option; the options are: node, cluster, listen`},
		{"twice", "node: a\nnode: b\n", "node"},
		{"duration without unit", "raft:\n  leader-lease: 750\n", `node.yaml:2: raft.leader-lease: "750" has no unit: use 750ms or 750s`},
		{"no duration", "raft:\n  leader-lease: soon\n", `"soon" is not a duration: use a value such as 750ms, 10s or 1h30m`},
		{"no size", "disk:\n  min-free: 1 parsec\n", `"1 parsec" is not a size`},
		{"no level", "log:\n  level: wran\n", `"wran" is not one of debug, info, warn, error (did you mean "warn"?)`},
		{"no principal", "admin:\n  principals: [\"\"]\n", `list of names, such as alice,bob`},
		{"no operator", "operators: [\"\"]\n", `list of names, such as alice,bob`},
		{"operator forgotten", "operators: ops,,dev\n", `list of names, such as alice,bob`},
		{"star within a name", "operators: \"*-ops\"\n", `a * is allowed only at the end of a name`},
		{"no bool", "admin:\n  pprof: maybe\n", `not a valid Boolean: use true or false`},
		{"list for a value", "node: [a, b]\n", "node: needs a single value"},
		{"value for a group", "raft: fast\n", "raft: expected `name: value`"},
		{"no value", "node:\n", "node: has no value"},
		{"list at the top", "- a\n", "expected `name: value`"},
		{"not YAML", "node: [\n", "is not valid YAML"},
		{"tab", "log:\n\tlevel: warn\n", "indent with spaces, not tabs"},
		{"two documents", "node: a\n---\nnode: b\n", "more than one document"},
		{"alias in a list", "cluster: &lead ann\noperators: [*lead]\n", "node.yaml:2: YAML aliases are not supported: replace *lead"},
		{"alias as an address", "listen: &own h:1\nmembers: {n1: *own}\n", "node.yaml:2: YAML aliases"},
		{"alias as a key", "cluster: &node data\n*node : x\n", "node.yaml:2: YAML aliases"},
		{"merge key", "raft:\n  <<: {leader-lease: 1s}\n", "node.yaml:2: raft.<<: no such option"},
		{"tag", "data: !env DATA\n", "node.yaml:1: YAML tags are not supported: remove !env"},
		{"standard tag", "operators: [!!binary YW5u]\n", "remove !!binary"},
		{"block scalar", "data: |\n  /var/lib/lockstep\n", "node.yaml:1: data: contains a line break"},
		{"list without commas", "operators: |\n  ann\n  bob\n", "node.yaml:1: operators: contains a line break"},
		{"null in a list", "operators: [~]\n", "expected a list of names"},
		{"comma in a list item", "operators: ['Doe, Jane']\n", `"Doe, Jane" contains a comma`},
		{"twice with a dotted key", "log: {level: warn}\nlog.level: info\n", "node.yaml:2: log.level: is set twice"},
		{"member twice", "members: {n1: 'a:1', n1: 'b:1'}\n", `node "n1" is listed twice`},
		{"federation turned off", "federation: false\n", "federation: is not a Boolean option"},
		{"audit log turned off", "audit: {directory: off}\n", "audit.directory: is not a Boolean option"},
		{"YAML 1.1 Boolean", "redis: {plain: no}\n", `"no" is not a valid Boolean`},
		{"hexadecimal", "backup: {keep: 0x10}\n", `"0x10" is not a non-negative integer`},
		{"digit separator", "backup: {keep: 1_000}\n", `"1_000" is not a non-negative integer`},
		{"exponent", "backup: {keep: 1e3}\n", `"1e3" is not a non-negative integer`},
		{"member without address", "members:\n  n1:\n    host: x\n", "expected `node: host:port`"},
		{"members as a list", "members: [n1]\n", "members: needs a single value"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := loadFromYAML(t, c.file)
			require.ErrorIs(t, err, ErrInvalidConfig)
			assert.Contains(t, err.Error(), c.want)
		})
	}
}

func TestValuesAreReadAsWritten(t *testing.T) {
	l, err := loadFromYAML(t, "\ufeffnode: 012\r\ncluster: no\r\nfederation: 'off'\r\nbackup: {keep: 010}\r\ndata: ./~\r\n")
	require.NoError(t, err)
	assert.Equal(t, []string{"012", "no", "off"}, []string{l.NodeID, l.ClusterName, l.FederationName})
	assert.EqualValues(t, 10, l.Backup.MaxBackups)
	assert.Equal(t, filepath.Join(filepath.Dir(l.File), "~"), l.DataDir)
}

func TestBooleansIgnoreCase(t *testing.T) {
	l, err := loadFromYAML(t, "redis: {plain: True, tls12: FALSE}\n")
	require.NoError(t, err)
	assert.True(t, l.Redis.AllowPlaintext)
	assert.False(t, l.Redis.AllowTLS12)
}

func TestListsMaySpanLines(t *testing.T) {
	for _, style := range []string{">", "|"} {
		l, err := loadFromYAML(t, "operators: "+style+"\n  ann,\n  bob\nmembers: "+style+"\n  n1=a:1,\n  n2=b:1\n")
		require.NoError(t, err)
		assert.Equal(t, "ann,bob", l.flagForKey("operators").Value.String())
		assert.Equal(t, "n1=a:1,n2=b:1", l.flagForKey("members").Value.String())
	}
	l, err := loadFromYAML(t, "redis:\n  sentinels: |\n    a:1\n    b:1\n")
	require.NoError(t, err)
	assert.Equal(t, "a:1,b:1", l.flagForKey("redis.sentinels").Value.String())
}

func TestRejectsShellSyntaxInPaths(t *testing.T) {
	for _, key := range []string{
		"data", "audit.directory", "backup.directory", "tls.ca", "tls.certificate", "tls.key", "admin.certificate", "admin.key", "admin.token",
	} {
		for _, path := range []string{"~/lockstep", "~ann/lockstep", "$HOME/lockstep", "/srv/$USER", "/srv/node-${ID}"} {
			_, err := loadFromYAML(t, key+": "+path+"\n")
			assert.ErrorContains(t, err, "node.yaml:1: "+key+`: "`+path+`" is not expanded`)
		}
	}
}

func TestShowsAllProblemsAtOnce(t *testing.T) {
	_, err := loadFromYAML(t, "nod: a\nlisen: b\n")
	require.Error(t, err)
	assert.Contains(t, err.Error(), `"node"`)
	assert.Contains(t, err.Error(), `"listen"`)
}

func TestValidate(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"no node", "node: n1\n", "", "node: is missing"},
		{"node with capitals", "node: n1", "node: N1", `:1: node: "N1" is not a node ID`},
		{"no tokens left", "log:", "form:\n  first-token: 9007199254740991\nlog:", "fencing tokens are limited to 53 bits"},
		{"no data", "data: data\n", "", "data: is missing"},
		{"no port", "listen: 127.0.0.1:7411", "listen: 127.0.0.1", `:3: listen: "127.0.0.1" is not an address: use host:port`},
		{"everywhere without advertise", "listen: 127.0.0.1:7411", "listen: 0.0.0.0:7411", "set the address at which others reach this node"},
		{"not a member", "  n1: 127.0.0.1:7411\n", "", "this node, n1, is missing from the list"},
		{"other address", "  n1: 127.0.0.1:7411", "  n1: 127.0.0.1:7419", "its address is 127.0.0.1:7411"},
		{"mark in an address", "n2: 127.0.0.1:7412", "n2: n2+:7412", `"n2+:7412" is not an address`},
		{"one address twice", "127.0.0.1:7412", "127.0.0.1:7411", "n1 and n2 have the same address"},
		{
			"lease beyond heartbeat", "heartbeat-timeout: 1s", "leader-lease: 1m",
			"raft.leader-lease: 1m0s is longer than raft.heartbeat-timeout, 750ms",
		},
		{"election below heartbeat", "election-timeout: 2s", "election-timeout: 100ms", "raft.election-timeout: 100ms is shorter"},
		{"zero timeout", "heartbeat-timeout: 1s", "heartbeat-timeout: 0s", "is outside the range 50ms to 1m0s"},
		{"negative timeout", "heartbeat-timeout: 1s", "heartbeat-timeout: -1s", "is outside the range 50ms to 1m0s"},
		{"absurd timeout", "heartbeat-timeout: 1s", "heartbeat-timeout: 9999h", "is outside the range 50ms to 1m0s"},
		{"no key", "  key: /etc/lockstep/node-key.pem\n", "", "tls.key: is missing"},
		{"Redis on the node's port", "log:", "redis: {listen: ':7411'}\nlog:", "redis.listen: uses the same port as listen"},
		{"unrestricted Redis", "log:", "redis: {listen: ':6379', anonymous: app}\nlog:", "allowed networks in redis.from"},
		{"Redis as a node", "log:", "redis: {listen: 'localhost:6379', anonymous: node/n1}\nlog:", "are reserved for nodes"},
		{"anonymous as a switch", "log:", "redis: {listen: 'localhost:6379', anonymous: false}\nlog:", "is not a Boolean option"},
		{"Redis at no host", "log:", "redis: {listen: ':6379', advertise: '0.0.0.0:6379'}\nlog:", "redis.advertise: clients cannot connect"},
		{"Sentinel without a port", "log:", "redis: {listen: ':6379', sentinels: [a]}\nlog:", "redis.sentinels: clients cannot connect"},
		{"no databases", "log:", "redis: {listen: ':6379', databases: 0}\nlog:", "redis.databases: 0 is outside the range"},
		{"admin key without certificate", "log:", "admin:\n  key: k.pem\nlog:", "admin.certificate: is missing, but admin.key is set"},
		{"admin certificate without key", "log:", "admin:\n  certificate: c.pem\nlog:", "admin.key: is missing, but admin.certificate is set"},
		{"admin principals without TLS", "log:", "admin:\n  principals: [prometheus]\nlog:", "client certificates require TLS"},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Contains(t, fullConfigYAML, c.from)
			l, err := loadFromYAML(t, strings.Replace(fullConfigYAML, c.from, c.to, 1))
			require.NoError(t, err)
			err = l.Validate()
			require.ErrorIs(t, err, ErrInvalidConfig)
			assert.Contains(t, err.Error(), c.want)
		})
	}
}

func TestRedisAddressAdvertisedToSentinelClients(t *testing.T) {
	for options, want := range map[string]string{
		"listen: '0.0.0.0:6379'":                      "n1.example.com:6379",
		"listen: '[::1]:6379'":                        "[::1]:6379",
		"listen: ':6379', advertise: 'outside:16379'": "outside:16379",
	} {
		l, err := loadFromYAML(t, fullConfigYAML+"redis: {"+options+"}\n")
		require.NoError(t, err)
		l.Advertise = "n1.example.com:7411"
		assert.Equal(t, want, l.RedisAdvertiseAddress())
	}
}

func TestAnonymousRedisIsValidWithAllowedNetworks(t *testing.T) {
	l, err := loadFromYAML(t, fullConfigYAML+"redis: {listen: ':6379', plain: true, anonymous: app, from: [10.0.0.0/8, '::1']}\n")
	require.NoError(t, err)
	require.NoError(t, l.Validate())
	assert.Contains(t, l.FormatEffectiveConfig(), "10.0.0.0/8,::1/128")
	assert.Contains(t, l.Redis.SecurityWarning(), "unencrypted")
}

// Nodes that join an existing cluster have no member list.
func TestMemberListIsOptional(t *testing.T) {
	l, err := loadFromYAML(t, fullConfigYAML)
	require.NoError(t, err)
	l.Members = nil
	require.NoError(t, l.Validate())
}

// A node can move after bootstrap, leaving its old address in the member list.
func TestMembersAreNotValidatedAfterBootstrap(t *testing.T) {
	l, err := loadFromYAML(t, strings.Replace(fullConfigYAML, "listen: 127.0.0.1:7411", "listen: 10.0.0.8:7411", 1))
	require.NoError(t, err)
	require.ErrorContains(t, l.Validate(), "its address is 10.0.0.8:7411")
	require.NoError(t, os.Mkdir(l.DataDir, 0o700))
	identity, err := json.Marshal(disk.Identity{Cluster: "dev", Node: "n1", Epoch: 1})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(l.DataDir, "identity.json"), append([]byte(`{"format":11,`), identity[1:]...), 0o600))
	require.NoError(t, l.Validate())
}

func TestFlagsOverrideFile(t *testing.T) {
	l, err := loadFromYAML(t, fullConfigYAML)
	require.NoError(t, err)
	require.NoError(t, l.Flags.Set("raft-heartbeat-timeout", "2s"))
	require.NoError(t, l.Flags.Set("members", "n1=127.0.0.1:7411"))
	require.NoError(t, l.Validate())
	assert.Equal(t, 2*time.Second, l.Raft.HeartbeatTimeout)
	assert.Len(t, l.Members, 1)
	assert.Equal(t, "--raft-heartbeat-timeout", l.OptionSource("raft.heartbeat-timeout"))
	assert.Equal(t, l.File+":2", l.OptionSource("cluster"))
	assert.Equal(t, "default", l.OptionSource("raft.leader-lease"))

	err = l.Flags.Set("raft-leader-lease", "1")
	require.ErrorContains(t, err, "--raft-leader-lease")
}

func TestPrintParseRoundTrip(t *testing.T) {
	l, err := loadFromYAML(t, fullConfigYAML)
	require.NoError(t, err)
	l.Flags.VisitAll(func(f *pflag.Flag) {
		printed := f.Value.String()
		if printed == "" {
			return
		}
		again := New().Flags.Lookup(f.Name).Value
		require.NoError(t, again.Set(printed), f.Name)
		assert.Equal(t, printed, again.String(), f.Name)
		assert.Contains(t, l.FormatEffectiveConfig(), keyForFlag(f)+":")
	})
}

func TestEmptyFileSetsNothing(t *testing.T) {
	l, err := loadFromYAML(t, "# nothing yet\n")
	require.NoError(t, err)
	assert.Equal(t, DefaultSettings(), l.Settings)
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(fullConfigYAML))
	f.Add([]byte("raft: &a\n  leader-lease: *a\n"))
	f.Fuzz(func(_ *testing.T, data []byte) {
		l := New()
		if l.parseFile(data) == nil {
			_ = l.Validate()
			_ = l.FormatEffectiveConfig()
		}
	})
}

func TestKeepLeasesFlagRejectsInvalidDurations(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	keep := AddKeepLeasesFlag(flags)
	for _, bad := range []string{"-1s", "721h", "5"} {
		require.Error(t, flags.Set("keep-leases", bad), bad)
	}
	require.NoError(t, flags.Set("keep-leases", "720h"))
	require.Equal(t, 720*time.Hour, *keep)
}
