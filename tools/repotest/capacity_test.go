package repotest

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
)

// limitChecks maps each place that enforces a limit to its entries in package capacity. A nil value
// needs a comment that explains why there is no usage to report.
var limitChecks = map[string][]*capacity.Limit{
	"limitSessions":              {capacity.Sessions},
	"limitLocks":                 {capacity.Locks},
	"limitMemory":                {capacity.MemoryBytes},
	"limitValueBytes":            {capacity.ValueBytes},
	"limitRules":                 {capacity.PathPolicies},
	"limitLimiters":              {capacity.RateLimiters},
	"limitRuns":                  {capacity.RunRecords},
	"limitKeyedLimiters":         {capacity.RateLimiters},
	"b.limitName":                {capacity.RateLimiters, capacity.RunRecords},
	"limitRateReceipts":          {capacity.RateReceipts},
	"limitRateWaiters":           {capacity.RateWaiters},
	"limitRequestsPerLock":       {capacity.RequestsPerLock},
	"limitLocksPerSession":       {capacity.SessionLocks},
	"limitWaitsPerSession":       {capacity.SessionWaiters},
	"limitSessionWaitsPerLock":   {capacity.SessionWaiters},
	"limitWaitingLeases":         {capacity.WaitingLeases},
	"limitHoldCount":             {capacity.ReentrantAcquires},
	"limitQueueSlots":            nil, // the size of one request
	"limitPriority":              nil, // a field of one request
	"limitHierarchyChangeValues": nil, // the work of one request
	"limitLeaseWork":             nil, // resets with each log entry

	`"sessions of this principal"`:                 {capacity.SessionQuota},
	`"locks held or waited for by this principal"`: {capacity.LockQuota},
	`"waiting requests of this principal"`:         {capacity.WaiterQuota},
	`"locks in use in " + namespace`:               {capacity.NamespaceLockQuota},
	`b.limitName + " of this principal"`:           {capacity.LimiterQuota, capacity.RunQuota},
	`b.limitName + " in " + namespace`:             {capacity.NamespaceLimiterQuota, capacity.NamespaceRunQuota},

	"peers.AdmitClient":           {capacity.Connections},
	"peers.rejectOverStreamLimit": {capacity.Connections, capacity.Streams},
	"propose.Submit":              {capacity.PendingCommands},
	"serve.problemFromError":      {capacity.PendingCommands, capacity.QuorumChecks},
	"serve.overQuotaProblem":      {capacity.RequestQuota},
	"tcp.markAuthenticated":       {capacity.TCPSockets, capacity.RedisSockets},
	"watch.registerWatch":         {capacity.Watches, capacity.WatchQuota},
	"watch.handleStartWatch":      {capacity.WatchesPerStream},
	"serve.resourceExhaustedProblem": {
		capacity.RelayedStreams, capacity.SessionBindings, capacity.RequestBytes, capacity.ResponseBytes,
		capacity.ConcurrentReads, capacity.AuditSearches,
	},

	"attempts.addPath":                nil, // drops statistics, not requests
	"audit.tryAdmit":                  nil, // drops records; see lockstep_audit_lost_total
	"authn.BeginHandshake":            nil, // paces handshakes
	"authn.canStart":                  nil, // paces handshakes
	"httpapi.makeLimitErrorRetryable": nil, // translates an engine rejection
	"peerrpc.handleRequest":           nil, // flow control
	"quic.tryAdd":                     nil, // flow control
	"quic.tryGrow":                    nil, // flow control
	"tcp.tryAdd":                      nil, // flow control
	"serve.errQueueTimeout":           nil, // a timeout
	"serve.writeBackup":               nil, // one at a time
	"serve.sendBugReport":             nil, // one at a time
}

func TestEveryLimitHasACapacityEntry(t *testing.T) {
	chdirToRoot(t)
	checks, measured := map[string]bool{}, map[string]bool{}
	var defined []string
	server := regexp.MustCompile(`^(api|engine|gateway|nodes|transport)/`)
	forEachGoFile(t, func(fset *token.FileSet, file *ast.File) {
		name := fset.Position(file.Pos()).Filename
		if !server.MatchString(name) || strings.HasSuffix(name, "_test.go") {
			return
		}
		var function string // or the error variable
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				function = n.Name.Name
			case *ast.ValueSpec:
				if first := n.Names[0].Name; strings.HasPrefix(first, "err") && len(n.Values) > 0 {
					function = first
				} else if name == "engine/reject_limits.go" && strings.HasPrefix(first, "limit") {
					checks[first] = true
				}
				if path.Dir(name) == "api/capacity" && len(n.Values) == 1 && strings.HasPrefix(types.ExprString(n.Values[0]), "newLimit(") {
					defined = append(defined, "capacity."+n.Names[0].Name)
				}
			case *ast.SelectorExpr:
				measured[types.ExprString(n)] = true
			}
			if limit := engineLimitName(node); limit != "" && function != "checkLimit" {
				checks[limit] = true
			} else if enforcesNodeLimit(node) {
				checks[path.Base(path.Dir(name))+"."+function] = true
			}
		}
	})
	assert.ElementsMatch(t, slices.Sorted(maps.Keys(checks)), slices.Sorted(maps.Keys(limitChecks)),
		"define each new limit in api/capacity, measure it, and add it to limitChecks")
	require.Len(t, defined, len(capacity.All()))
	for _, limit := range defined {
		assert.True(t, measured[limit], "%s is never measured", limit)
	}
}

// entryReceiver matches how the parts of the engine reach the rejection methods.
var entryReceiver = regexp.MustCompile(`^\w+\.applyCtx\.`)

// engineLimitName returns the name of the limit if node is a call to one of the engine's rejection
// methods, and "" otherwise.
func engineLimitName(node ast.Node) string {
	if call, ok := node.(*ast.CallExpr); ok {
		switch entryReceiver.ReplaceAllString(types.ExprString(call.Fun), "e.") {
		case "e.rejectExhausted":
			return types.ExprString(call.Args[0])
		case "e.checkLimit", "e.rejectOverQuota":
			return types.ExprString(call.Args[1])
		}
	}
	return ""
}

var nodeLimitCheckPattern = regexp.MustCompile(
	`\.(CanAllocate(WithReserve)?|HasCapacityFor)$|Code_CODE_RESOURCE_EXHAUSTED$|WatchEnded_REASON_QUOTA$`)

// enforcesNodeLimit reports whether code checks a fair share, or builds a capacity error.
func enforcesNodeLimit(node ast.Node) bool {
	matches := func(e ast.Expr) bool {
		_, isName := e.(*ast.SelectorExpr)
		return isName && nodeLimitCheckPattern.MatchString(types.ExprString(e))
	}
	switch n := node.(type) {
	case *ast.CallExpr:
		return matches(n.Fun) || slices.ContainsFunc(n.Args, matches)
	case *ast.KeyValueExpr:
		return matches(n.Value)
	}
	return false
}

func TestCapacityAlertUsesTheWarningThreshold(t *testing.T) {
	chdirToRoot(t)
	rules, err := os.ReadFile("packaging/prometheus/alerts.yaml")
	require.NoError(t, err)
	assert.Contains(t, string(rules), fmt.Sprintf("lockstep_capacity_limit) >= %d\n", capacity.WarnPercent))
}
