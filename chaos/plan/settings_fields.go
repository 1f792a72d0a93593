package plan

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/planfield"
	"lockstep/chaos/tinylimits"
)

// grantWithin is the name of Settings.GrantWithin in a plan.
const grantWithin = "grant-within"

// DefaultSettings returns a cluster of three nodes with production settings on a local network.
func DefaultSettings() Settings {
	var s Settings
	reset(s.fields())
	return s
}

// fields returns all settings in printing order.
func (s *Settings) fields() []planfield.Field {
	all := s.commonFields()
	for i, b := range tinylimits.All {
		all = append(all, planfield.Count(b.String(), &s.Bounds[i], b.Min, b.Max, 0))
	}
	return all
}

// commonFields returns all settings except Bounds. The last argument is the default. Changing a
// default affects every stored plan and requires a new textVersion.
func (s *Settings) commonFields() []planfield.Field {
	const ms, sec, minute = time.Millisecond, time.Second, time.Minute
	return []planfield.Field{
		planfield.Duration("duration", &s.Duration, sec, 24*time.Hour, 30*sec),
		planfield.Duration("live-within", &s.LiveWithin, sec, time.Hour, minute),
		planfield.Count("core-clients", &s.CoreClients, 1, 64, 2),
		planfield.Count("principals", &s.Principals, 1, 8, 1),
		planfield.Duration(grantWithin, &s.GrantWithin, 0, minute, 0),
		planfield.Duration("restart-after", &s.RestartAfter, 10*ms, minute, sec),

		planfield.Count("clusters", &s.Clusters, 1, len(clusterNames), 1),
		planfield.Count("voters", &s.Voters, 1, 5, 3),
		planfield.Count("nonvoters", &s.Nonvoters, 0, 2, 0),
		planfield.Count("spares", &s.Spares, 0, 3, 0),
		planfield.Count("old-voters", &s.OldVoters, 0, 5, 0),
		planfield.Duration("upgrade-at", &s.UpgradeAt, sec, 24*time.Hour, 10*sec),

		planfield.OneOf("transport", &s.Transport, transports, Plain),
		planfield.Yes("nearest-reads", &s.NearestReads),
		planfield.Yes("hang-up", &s.HangUp),
		planfield.Yes("impatient", &s.Impatient),
		planfield.Yes("tour", &s.Tour),
		planfield.Duration("latency", &s.Latency, 0, 2*sec, ms),
		planfield.Duration("jitter", &s.Jitter, 0, 2*sec, 0),
		planfield.Count("bandwidth", &s.Bandwidth, 0, 1<<40, 0),
		planfield.Share("loss", &s.Loss, 0, 300_000, 0),
		planfield.Count("mtu", &s.MTU, 1252, 9000, 1452),
		planfield.Duration("idle-timeout", &s.IdleTimeout, 500*ms, minute, 4*sec),
		planfield.Duration("handshake-timeout", &s.HandshakeTimeout, 200*ms, minute, 3*sec),
		planfield.Count("stream-window", &s.StreamWindow, 1<<10, 1<<24, 256<<10),
		planfield.Count("max-streams", &s.MaxStreams, 64, 1<<16, 16<<10),
		planfield.Count("segment", &s.Segment, 4<<10, 64<<20, 64<<10),
		planfield.Duration("sync-time", &s.SyncTime, 0, sec, 0),
		planfield.Share("delay-share", &s.DelayShare, 0, 1_000_000, 0),
		planfield.Duration("delay-most", &s.DelayMost, 0, sec, 0),
		planfield.Share("mutex-share", &s.MutexShare, 0, 1_000_000, 0),
		planfield.Duration("mutex-delay", &s.MutexDelay, 0, 10*ms, 0),

		planfield.Duration("heartbeat-timeout", &s.HeartbeatTimeout, 50*ms, 10*sec, 750*ms),
		planfield.Count("election", &s.Election, 100, 400, 100),
		planfield.Count("leader-lease", &s.LeaderLease, 20, 100, 100),
		planfield.Duration("commit-timeout", &s.CommitTimeout, ms, sec, 25*ms),
		planfield.Count("snapshot-threshold", &s.SnapshotThreshold, 1, 1<<20, 16384),
		planfield.Count("trailing-logs", &s.TrailingLogs, 1, 1<<20, 8192),
		planfield.Duration("snapshot-interval", &s.SnapshotInterval, 50*ms, time.Hour, 30*sec),
		planfield.Duration("restore-timeout", &s.RestoreTimeout, 100*ms, time.Hour, minute),
		planfield.Duration("write-deadline", &s.WriteDeadline, 100*ms, minute, 10*sec),
		planfield.Count("proposal-queue", &s.ProposalQueue, 1, 1<<20, 16384),
		planfield.Count("batch-commands", &s.BatchCommands, 1, 4096, 1024),
		planfield.Count("batch-bytes", &s.BatchBytes, 1, 512<<10, 256<<10),
		planfield.Duration("batch-linger", &s.BatchLinger, 0, 100*ms, 2*ms),
		planfield.Duration("round-linger", &s.RoundLinger, 0, 50*ms, 50*ms),
		planfield.Duration("round-again", &s.RoundAgain, 20*ms, 500*ms, 250*ms),
		planfield.Duration("round-timeout", &s.RoundTimeout, 500*ms, 10*sec, 750*ms),
		planfield.Count("watch-events", &s.WatchEvents, 1, 1<<20, 65536),
		planfield.Count("watch-bytes", &s.WatchBytes, 1<<10, 1<<30, 32<<20),
		planfield.Count("watches-per-stream", &s.WatchesPerStream, 1, 1<<16, 1024),
		planfield.Count("max-connections", &s.MaxConnections, 32, 1<<16, 16384),
		planfield.Duration("stop-timeout", &s.StopTimeout, 100*ms, minute, 10*sec),
		planfield.Count("sessions", &s.Sessions, 1, 1<<20, 100_000),
		planfield.Count("locks", &s.Locks, 1, 1<<24, 2_000_000),
		planfield.Count("requests-per-lock", &s.RequestsPerLock, 1, 1<<17, 1<<17),
		planfield.Count("holdings-per-session", &s.HoldingsPerSession, 1, 1<<20, 100_000),
		planfield.Count("waits-per-session", &s.WaitsPerSession, 1, 1<<18, 8192),
		planfield.Count("due-per-entry", &s.DuePerEntry, 1, 1<<20, 1024),
		planfield.Count("freed-per-entry", &s.FreedPerEntry, 1, 1<<20, 1024),
		planfield.Count("moves-per-entry", &s.MovesPerEntry, 8, 4096, 0),
		planfield.Yes("defer-searches", &s.DeferSearches),
		planfield.Count("value-bytes", &s.ValueBytes, 1, 1<<30, 256<<20),

		planfield.Count("connections", &s.Connections, 1, 8, 1),
		planfield.Duration("dial-timeout", &s.DialTimeout, 100*ms, minute, 3*sec),
		planfield.Duration("request-timeout", &s.RequestTimeout, 0, minute, 10*sec),
		planfield.Duration("silence-timeout", &s.ResponseTimeout, 100*ms, minute, sec),
		planfield.Duration("backoff-min", &s.BackoffMin, ms, 200*ms, 20*ms),
		planfield.Duration("backoff-max", &s.BackoffMax, 200*ms, minute, 2*sec),
		ttl("ttl", &s.TTL, 10*sec),
		grace("grace", &s.Grace),
	}
}

// ttl returns a session TTL field, limited to the range that the server accepts.
func ttl(name string, at *time.Duration, fallback time.Duration) planfield.Field {
	return planfield.Duration(name, at, 3*time.Second, 24*time.Hour, fallback)
}

func grace(name string, at *Grace) planfield.Field {
	return planfield.Number[Grace]{
		At: at, Min: GraceDefault, Max: maxGrace, Default: GraceDefault,
		Format: Grace.String, Parse: parseGrace, Expected: "a percentage from 2% to 90%, default, or smallest",
	}.Named(name)
}

// maxGrace is below 100% so that the session is valid for part of its TTL.
const maxGrace = 90

// String returns the percentage, "default" or "smallest".
func (g Grace) String() string {
	switch g {
	case GraceDefault:
		return "default"
	case GraceSmallest:
		return "smallest"
	default:
		return strconv.Itoa(int(g)) + "%"
	}
}

func parseGrace(s string) (Grace, error) {
	switch s {
	case "default":
		return GraceDefault, nil
	case "smallest":
		return GraceSmallest, nil
	}
	digits, percent := strings.CutSuffix(s, "%")
	n, err := strconv.Atoi(digits)
	if err != nil || !percent || n < 2 || n > maxGrace {
		return 0, fmt.Errorf("plan: %q is not a grace period", s)
	}
	return Grace(n), nil
}
