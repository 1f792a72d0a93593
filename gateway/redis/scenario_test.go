package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
)

// TestScenarios runs the files in testdata/scenarios. They support these directives:
//
//	send, pipeline [as=PRINCIPAL] [at=leader]   sends one command per line over the principal's connection to a follower or the leader
//	request                                     sends a native protocol frame
//	allow                                       calls fixture.setUpACL with additional ACL fields
//	logged                                      waits one second and counts the newly logged key changes
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		withFixture(t, func(t *testing.T, b *fixture) {
			s := scenario{b, map[string]*testClient{}}
			datadriven.RunTest(t, path, s.runDirective)
		})
	})
}

type scenario struct {
	*fixture
	clients map[string]*testClient
}

func (s scenario) runDirective(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "request":
		s.sendAsRoot("%s", d.Input)
	case "allow":
		s.setUpACL(d.Input, "" /* change */)
	case "logged":
		return fmt.Sprint(s.takeKeyChangeCount())
	case "pipeline":
		return sendAndFormat(d.Input, s.clientFor(t, d).pipeline)
	default:
		require.Equal(t, "send", d.Cmd)
		return sendAndFormat(d.Input, s.clientFor(t, d).doEach)
	}
	return ""
}

func (s scenario) clientFor(t *testing.T, d *datadriven.TestData) *testClient {
	principal, node := "a", s.Followers()[0]
	d.MaybeScanArgs(t, "as", &principal)
	if d.HasArg("at") {
		node = s.AwaitLeader()
	}
	if s.clients[principal+node] == nil {
		s.clients[principal+node] = s.dial(principal, node)
	}
	return s.clients[principal+node]
}

func sendAndFormat(input string, send func(...string) []string) string {
	lines := strings.Split(input, "\n")
	for i, reply := range send(lines...) {
		lines[i] = fmt.Sprintf("%-26.26s  %s", lines[i], reply)
	}
	return strings.Join(lines, "\n")
}
