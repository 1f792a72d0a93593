//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
)

// These tests check that the flags, paths, ports and users in packaging/ are consistent with lockstepd
// and with each other.

const (
	packagedDataDir = "/var/lib/lockstep"
	packagedPort    = "7411"
	packagedUID     = 7411
)

func readPackagingFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../../packaging", name))
	require.NoError(t, err)
	return string(data)
}

// requireValidCommandLine checks that lockstepd supports the command and its flags, and returns the
// configuration file path.
func requireValidCommandLine(t *testing.T, line []string) string {
	t.Helper()
	require.Equal(t, "/usr/bin/lockstepd", line[0])
	cmd, flags, err := rootCommand(io.Discard, io.Discard).Find(line[1:])
	require.NoError(t, err, line)
	require.NoError(t, cmd.ParseFlags(flags), line)
	require.Empty(t, cmd.Flags().Args(), line)
	return cmd.Flag("config").Value.String()
}

// validateConfig validates a configuration file combined with `lockstepd serve` flags.
func validateConfig(t *testing.T, content string, flags ...string) *nodeconfig.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
	nodeCfg := nodeconfig.New()
	require.NoError(t, nodeCfg.Flags.Parse(flags))
	require.NoError(t, nodeCfg.ReadFile(file))
	require.NoError(t, nodeCfg.Validate())
	assert.Equal(t, packagedDataDir, nodeCfg.DataDir)
	assert.True(t, strings.HasSuffix(nodeCfg.Listen, ":"+packagedPort), nodeCfg.Listen)
	return nodeCfg
}

// parseSystemdUnit parses a systemd unit into a map from options to values.
func parseSystemdUnit(t *testing.T, name string) map[string][]string {
	t.Helper()
	options := map[string][]string{}
	for line := range strings.Lines(readPackagingFile(t, name)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			options[key] = append(options[key], value)
		}
	}
	return options
}

func TestSystemdUnit(t *testing.T) {
	u := parseSystemdUnit(t, "systemd/lockstepd.service")
	config := requireValidCommandLine(t, strings.Fields(u["ExecStart"][0]))
	assert.Equal(t, []string{config}, u["ConditionPathExists"])
	assert.Equal(t, packagedDataDir, "/var/lib/"+u["StateDirectory"][0])
	assert.Contains(t, readPackagingFile(t, "systemd/lockstep.sysusers"), "u "+u["User"][0]+" ")
	assert.Equal(t, []string{"notify"}, u["Type"])
	assert.Empty(t, u["ProcSubset"], "the listen backlog comes from /proc/sys, and process_start_time_seconds from /proc/stat")

	var never []string
	for code := exitcode.Code(0); code < 128; code++ {
		if !code.ShouldRestart() {
			never = append(never, strconv.Itoa(int(code)))
		}
	}
	assert.Equal(t, never, strings.Fields(u["RestartPreventExitStatus"][0]))
	for key, minimum := range map[string]time.Duration{
		"TimeoutStopSec": nodeconfig.DefaultSettings().Shutdown.Timeout, "WatchdogSec": 10 * systemdNotifyInterval,
	} {
		limit, err := time.ParseDuration(u[key][0])
		require.NoError(t, err)
		assert.Greater(t, limit, minimum, key)
	}
}

func TestDebianExampleConfig(t *testing.T) {
	example := readPackagingFile(t, "debian/node.yaml")
	validateConfig(t, example)
	all := validateConfig(t, regexp.MustCompile(`(?m)^#(\w|  )`).ReplaceAllString(example, "$1"))
	assert.NotEmpty(t, all.Backup.Directory)
	assert.NotEmpty(t, all.Admin.TokenFile)
}

func TestContainerImage(t *testing.T) {
	build, final, found := strings.Cut(readPackagingFile(t, "container/Dockerfile"), "\nFROM scratch\n")
	require.True(t, found)
	t.Run("the compiler's image can be pinned", func(t *testing.T) {
		assert.Contains(t, build,
			"\nARG GO_DIGEST\nFROM --platform=${BUILDPLATFORM:-linux} golang:"+goVersion(t)+"${GO_DIGEST:+@$GO_DIGEST} AS build\n")
		assert.Contains(t, build, "`docker buildx imagetools inspect golang:"+goVersion(t)+"`")
		out, err := exec.CommandContext(t.Context(), "make", "-C", "../..", "-n", "image", "GO_DIGEST=sha256:abc").CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Contains(t, string(out), "--build-arg GO_DIGEST='sha256:abc'")
	})
	instruction := func(pattern string) string {
		t.Helper()
		match := regexp.MustCompile(`(?m)^` + pattern + `$`).FindStringSubmatch(final)
		require.NotNil(t, match, pattern)
		return match[1]
	}
	words := func(list string) (words []string) {
		t.Helper()
		require.NoError(t, json.Unmarshal([]byte(list), &words), list)
		return words
	}
	assert.Contains(t, instruction(`COPY --from=build (.+) /usr/bin/`), "/out/release/lockstepd")
	assert.Equal(t, fmt.Sprintf("%d:%d", packagedUID, packagedUID), instruction(`USER (.+)`))
	assert.Equal(t, instruction(`USER (.+)`), instruction(`COPY --from=build --chown=(\S+) .* `+packagedDataDir))
	assert.Equal(t, packagedDataDir, instruction(`VOLUME (.+)`))
	assert.Equal(t, packagedPort+"/udp "+packagedPort+"/tcp", instruction(`EXPOSE (.+)`))
	config := requireValidCommandLine(t, append(words(instruction(`ENTRYPOINT (.+)`)), words(instruction(`CMD (.+)`))...))
	assert.Equal(t, config, requireValidCommandLine(t, words(instruction(`HEALTHCHECK .*CMD (.+)`))))
}

// goVersion returns the major and minor version of Go that the module needs.
func goVersion(t *testing.T) string {
	t.Helper()
	module, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	return string(regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(module)[1])
}
