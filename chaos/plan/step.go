package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

// Step is a pause followed by an action. Steps are valid in any order: they open a session if they
// need one, and are no-ops if there is nothing to act on.
type Step struct {
	// ThinkTime is how long the worker pauses before the action, as measured by the process's clock.
	ThinkTime time.Duration
	Action    Action
}

// Action is implemented by each step type in this package.
type Action interface {
	fields() []planfield.Field
}

// OpenSession ends the worker's session, if it has one, and opens another.
type OpenSession struct {
	// Fields that are zero default to the plan's settings.
	TTL   time.Duration
	Grace GracePercent
	// EnclosingWorker optionally nests the session in TransactionOwner of that worker's current session.
	EnclosingWorker string
}

// Acquire acquires a lock, writes to its resource while it holds the lock, and releases it.
type Acquire struct {
	Path string
	Mode Mode
	// Permits is the number of permits to acquire from a semaphore of size TotalPermits, which defaults to
	// Permits. If Permits is zero, the step acquires a regular lock in the given Mode.
	Permits, TotalPermits int
	// Priority is the request's queue priority. It is ignored unless the queueing policy uses priorities.
	Priority int
	// MaxWait is the maximum time to wait in the queue. Use Forever for no limit, or 0 to fail immediately.
	MaxWait time.Duration
	// A zero HoldLimit or LockDelay leaves the option unset.
	HoldLimit, LockDelay time.Duration
	// Persistent lets a grant with a hold limit outlive its session until that limit expires.
	Persistent bool
	// Timeout is the context timeout, or 0 for none. Short timeouts exercise cancellation.
	Timeout time.Duration
	// API selects the client API used to acquire the lock. ReentryCount and EndAction only apply to
	// APILockHandle.
	API ClientAPI
	// Owner is an explicit owner ID, or 0 to generate one. If the owner already holds a lock, the
	// request is nested under its most recent grant.
	Owner int
	// ReentryCount is the number of additional reentrant acquisitions.
	ReentryCount int
	// HoldFor is how long the grant is held, if it stays valid that long.
	HoldFor time.Duration
	// IgnoreCancelFor is how long a Do function or a caller of Client.Acquire keeps working after it is canceled or
	// its grant becomes invalid, like a worker that is stuck in a slow call. It always stops when the safety phase ends.
	IgnoreCancelFor time.Duration
	// WriteInterval is the interval between writes to the guarded resource. Each write first checks that the grant
	// is valid. Zero means a single write on acquisition.
	WriteInterval time.Duration
	// ExtendTo, if nonzero, is the new hold limit that the worker requests after half of HoldFor. The
	// extension precedes the other actions scheduled for that time.
	ExtendTo time.Duration
	// Validate makes the worker validate the grant with the server after half of HoldFor has elapsed.
	Validate bool
	// ConvertTo is the mode to convert the grant to after half of HoldFor, or ModeNone. MaxConvertWait
	// is the maximum time to wait for the conversion.
	ConvertTo      Mode
	MaxConvertWait time.Duration
	// ValueKind selects the type of value, if any, to write after half of HoldFor. The write precedes
	// any conversion.
	ValueKind ValueKind
	// RevokeReleaseDelay is how long the holder waits before releasing a revoked lock.
	RevokeReleaseDelay time.Duration
	// If UseAfterRelease is set, the worker cancels its Release call and retries it to get the outcome. It then
	// calls methods on the released grant, both immediately and while holding its next grant.
	UseAfterRelease bool
	// EndAction selects what the worker does with the grant afterward.
	EndAction EndAction
}

// AcquireBurst sends many concurrent acquires in one session.
type AcquireBurst struct {
	Path string
	Mode Mode
	// RequestCount is the number of requests. They cycle through owner IDs 1 to OwnerCount, or use
	// unique owners if OwnerCount is zero.
	RequestCount, OwnerCount int
	// HoldFor is the minimum time to hold each lock.
	HoldFor time.Duration
	// MaxWait is the maximum time to wait in the queue. Use Forever for no limit, or 0 to fail immediately.
	MaxWait time.Duration
	// Timeout is the context timeout, or 0 for none.
	Timeout time.Duration
	// If DistinctLocks is set, each request locks a different sibling of Path and holds it until all requests
	// complete. Otherwise, all requests compete for Path and release it without waiting for the others.
	DistinctLocks bool
	// If CloseSession is set, the worker closes the session instead of releasing the grants.
	CloseSession bool
	// RisingPriorities assigns increasing priorities to the requests.
	RisingPriorities bool
	// ShareHandle sends every request twice through a single shared lock handle. It overrides
	// OwnerCount and DistinctLocks.
	ShareHandle bool
}

// WriteValue writes a lock's value.
type WriteValue struct {
	Path string
	// If UseLastToken is set, the write carries the token of the worker's last grant on this lock, which may no
	// longer be held.
	UseLastToken bool
	// CheckVersion makes the write conditional on the last version that the worker saw.
	CheckVersion bool
	// Clear removes the value.
	Clear bool
	// ViaClient writes with client.Client.SetValue instead of the worker's session.
	ViaClient bool
	// Timeout is the context timeout, or 0 for none.
	Timeout time.Duration
}

// ReadValue reads a lock's value.
type ReadValue struct {
	Path string
	// MaxStaleness is the maximum staleness of the read. See List.MaxStaleness.
	MaxStaleness time.Duration
	// If CacheStaleness is nonzero, the read goes through a cache with that staleness limit. If
	// SyncCache is set, the cache is synced first. If ViaCacheList is set, the value is read by
	// listing its namespace through the cache.
	CacheStaleness          time.Duration
	SyncCache, ViaCacheList bool
	// GuardTTL, if nonzero, makes the read use a guarded cache and sets the TTL of the cache's lease.
	GuardTTL time.Duration
	// ExtraReaderCount is the number of additional goroutines that make the same read, sharing the cache or guard.
	ExtraReaderCount int
}

// Release releases the newest grant that was kept by EndActionKeepGrant, or all of them.
type Release struct {
	All bool
	// Timeout is the context timeout, or 0 for none.
	Timeout time.Duration
}

// ValidateGrant asks the server whether a grant is still held. It checks the newest grant retained by
// EndActionKeepGrant or, if there is none, the worker's last grant.
type ValidateGrant struct{}

// List fetches all pages of a list of locks, sessions or waiters.
type List struct {
	Kind   ListKind
	Prefix string
	// MaxStaleness is the maximum staleness of the listing. Zero requests a linearizable read, and
	// Forever accepts data of any age.
	MaxStaleness time.Duration
	// PageSize is the number of items fetched at a time; 0 means the client's default.
	PageSize int
}

// Watch starts a background watch, replacing any existing watch with the same ID.
type Watch struct {
	WatchID int
	Prefix  string
	// ExactPath excludes descendants. WithInitialState requests the current state before any
	// events. Resume continues from the last position seen under this ID.
	ExactPath, WithInitialState, Resume bool
	// DelayPerEvent is how long the consumer takes to process each event.
	DelayPerEvent time.Duration
}

// Unwatch stops a watch.
type Unwatch struct{ WatchID int }

// AbandonSession stops the heartbeats of the worker's session, so that it expires with its grants.
type AbandonSession struct{}

// EndSession ends the worker's session.
type EndSession struct{}

// Idle does nothing; the session stays alive.
type Idle struct{}

// GetStatus requests a node's status. Node defaults to the connected node.
type GetStatus struct{ Node string }

var actionTypes = []struct {
	keyword   string
	prototype Action
}{
	{"open", new(OpenSession)},
	{"acquire", new(Acquire)},
	{"burst", new(AcquireBurst)},
	{"update", new(UpdateGrant)},
	{"release", new(Release)},
	{"validate", new(ValidateGrant)},
	{"list", new(List)},
	{"watch", new(Watch)},
	{"unwatch", new(Unwatch)},
	{"abandon-session", new(AbandonSession)},
	{"end-session", new(EndSession)},
	{"idle", new(Idle)},
	{"probe", new(ProbeWrite)},
	{"status", new(GetStatus)},
	{"write", new(WriteValue)},
	{"read", new(ReadValue)},
	{"revoke", new(Revoke)},
	{"rules", new(SetNamespaceRules)},
	{"acquire-all", new(AcquireAll)},
	{"campaign", new(Campaign)},
	{"barrier", new(EnterBarrier)},
	{"gate", new(UseGate)},
	{"join", new(JoinGroup)},
	{"observe", new(Observe)},
	{"recipe", new(UseLockRecipe)},
	{"steal", new(HijackSession)},
	{"lease", new(AcquireLease)},
	{"inherit", new(AdoptLease)},
	{"reuse", new(ReuseLeaseSecret)},
	{"keys", new(AcquireRedisKeys)},
	{"program", new(RunRedisProgram)},
	{"http-session", new(RunHTTPSession)},
	{"rush", new(GatewayBurst)},
	{"take", new(TakeRatePermits)},
	{"once", new(RunJobOnce)},
	{"misbehave", new(SendBadRequests)},
}

// maxDurationFieldValue is the upper limit for durations in steps and faults.
const maxDurationFieldValue = time.Hour

func (s *Step) fields() []planfield.Field {
	return []planfield.Field{planfield.Duration("think", &s.ThinkTime, 0, maxDurationFieldValue, 0)}
}

func (s *OpenSession) fields() []planfield.Field {
	return []planfield.Field{
		ttlField("ttl", &s.TTL, 0), graceField("grace", &s.Grace),
		planfield.WordSpec{Ptr: &s.EnclosingWorker, Validate: checkWorkerFullName, SampleWords: []string{"c1/w1"}}.ToField("within"),
	}
}

func (a *Acquire) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &a.Path, "/a"),
		planfield.Enum("mode", &a.Mode, modeNames, ModeExclusive),
		planfield.Int("permits", &a.Permits, 0, maxPermits, 0),
		planfield.Int("of", &a.TotalPermits, 0, maxPermits, 0),
		planfield.Int("priority", &a.Priority, 0, maxPriority, 0),
		durationOrForeverField("wait", &a.MaxWait, Forever),
		planfield.Duration("hold", &a.HoldLimit, 0, maxDurationFieldValue, 0),
		planfield.Duration("delay", &a.LockDelay, 0, maxDurationFieldValue, 0),
		planfield.Bool("persistent", &a.Persistent),
		planfield.Duration("timeout", &a.Timeout, 0, maxDurationFieldValue, 0),
		planfield.Enum("through", &a.API, clientAPINames, APILockHandle),
		planfield.Int("owner", &a.Owner, 0, 1<<16, 0),
		planfield.Int("again", &a.ReentryCount, 0, 16, 0),
		planfield.Duration("keep", &a.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("ignore-cancel", &a.IgnoreCancelFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("act", &a.WriteInterval, 0, maxDurationFieldValue, 0),
		planfield.Duration("extend", &a.ExtendTo, 0, maxDurationFieldValue, 0),
		planfield.Bool("validate", &a.Validate),
		planfield.Enum("become", &a.ConvertTo, optionalModeNames, ModeNone),
		durationOrForeverField("become-wait", &a.MaxConvertWait, 0),
		planfield.Enum("writes", &a.ValueKind, valueKindNames, ValueNone),
		planfield.Duration("yield", &a.RevokeReleaseDelay, 0, maxDurationFieldValue, 0),
		planfield.Bool("late", &a.UseAfterRelease),
		planfield.Enum("end", &a.EndAction, endActionNames, EndActionRelease),
	}
}

func (a *AcquireBurst) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &a.Path, "/a"),
		planfield.Enum("mode", &a.Mode, modeNames, ModeExclusive),
		planfield.Int("size", &a.RequestCount, 1, maxBurstSize, 2),
		planfield.Int("owners", &a.OwnerCount, 0, maxBurstSize, 0),
		planfield.Duration("keep", &a.HoldFor, 0, maxDurationFieldValue, 0),
		durationOrForeverField("wait", &a.MaxWait, Forever),
		planfield.Duration("timeout", &a.Timeout, 0, maxDurationFieldValue, 0),
		planfield.Bool("apart", &a.DistinctLocks), planfield.Bool("ends", &a.CloseSession), planfield.Bool("ranked", &a.RisingPriorities),
		planfield.Bool("one-handle", &a.ShareHandle),
	}
}

func (v *WriteValue) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &v.Path, "/a"), planfield.Bool("late", &v.UseLastToken),
		planfield.Bool("checked", &v.CheckVersion), planfield.Bool("clear", &v.Clear),
		planfield.Bool("routed", &v.ViaClient),
		planfield.Duration("timeout", &v.Timeout, 0, maxDurationFieldValue, 0),
	}
}

func (v *ReadValue) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &v.Path, "/a"), durationOrForeverField("stale", &v.MaxStaleness, 0),
		planfield.Duration("cache", &v.CacheStaleness, 0, maxDurationFieldValue, 0), planfield.Bool("sync", &v.SyncCache),
		planfield.Bool("listed", &v.ViaCacheList),
		planfield.Duration("guard", &v.GuardTTL, 0, maxDurationFieldValue, 0), planfield.Int("others", &v.ExtraReaderCount, 0, 8, 0),
	}
}

func (r *Release) fields() []planfield.Field {
	return []planfield.Field{planfield.Bool("all", &r.All), planfield.Duration("timeout", &r.Timeout, 0, maxDurationFieldValue, 0)}
}

func (*ValidateGrant) fields() []planfield.Field { return nil }

func (l *List) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Enum("what", &l.Kind, listKindNames, ListKindLocks),
		pathField("prefix", &l.Prefix, "/"),
		durationOrForeverField("stale", &l.MaxStaleness, 0),
		planfield.Int("page", &l.PageSize, 0, 10_000, 0),
	}
}

func (w *Watch) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Int("slot", &w.WatchID, 0, maxWatchesPerWorker-1, 0),
		pathField("prefix", &w.Prefix, "/"),
		planfield.Bool("exact", &w.ExactPath), planfield.Bool("listing", &w.WithInitialState), planfield.Bool("resume", &w.Resume),
		planfield.Duration("slow", &w.DelayPerEvent, 0, maxDurationFieldValue, 0),
	}
}

func (u *Unwatch) fields() []planfield.Field {
	return []planfield.Field{planfield.Int("slot", &u.WatchID, 0, maxWatchesPerWorker-1, 0)}
}

func (*AbandonSession) fields() []planfield.Field { return nil }
func (*EndSession) fields() []planfield.Field     { return nil }
func (*Idle) fields() []planfield.Field           { return nil }

func (s *GetStatus) fields() []planfield.Field {
	return []planfield.Field{planfield.WordSpec{Ptr: &s.Node, Validate: checkNodeName, SampleWords: []string{"n1", "n3"}}.ToField("node")}
}

const maxPermits = 1 << 16

// maxBurstSize is the maximum burst size. It is several times the in-flight request limit.
const maxBurstSize = 256

const maxWatchesPerWorker = 8

func durationOrForeverField(name string, ptr *time.Duration, def time.Duration) planfield.Field {
	return planfield.NumberSpec[time.Duration]{
		Ptr: ptr, Min: Forever, Max: maxDurationFieldValue, Default: def,
		Format: func(d time.Duration) string {
			if d == Forever {
				return "forever"
			}
			return d.String()
		},
		Parse: func(s string) (time.Duration, error) {
			if s == "forever" {
				return Forever, nil
			}
			d, err := time.ParseDuration(s)
			if err == nil && d < 0 {
				err = fmt.Errorf("plan: %q is negative", s)
			}
			return d, err
		},
		FormatHint: "a duration such as 250ms, or forever",
	}.ToField(name)
}

func checkWorkerFullName(s string) error {
	if client, worker, found := strings.Cut(s, "/"); !found || !fault.IsNumberedName(client, 'c') || !fault.IsNumberedName(worker, 'w') {
		return fmt.Errorf("%q is not a worker such as c1/w2", s)
	}
	return nil
}

func checkNodeName(s string) error {
	if !fault.IsNumberedName(s, 'n') {
		return fmt.Errorf("%q is not a node such as n1", s)
	}
	return nil
}

func withDefaults[A Action](a A) A {
	resetFields(a.fields())
	return a
}

// newAction returns a new action with default values, or nil if the name is unknown.
func newAction(name string) Action {
	if i := slices.Index(actionKeywords(), name); i >= 0 {
		return withDefaults(cloneAction(actionTypes[i].prototype))
	}
	return nil
}

func actionKeyword(a Action) string {
	for _, entry := range actionTypes {
		if reflect.TypeOf(entry.prototype) == reflect.TypeOf(a) {
			return entry.keyword
		}
	}
	panic(fmt.Sprintf("plan: the action %T has no name", a))
}

func actionKeywords() (keywords []string) {
	for _, a := range actionTypes {
		keywords = append(keywords, a.keyword)
	}
	return keywords
}
