package capacity

// WarnPercent is the usage at which `lockstep status` prints a warning and the LockstepNearLimit alert fires.
const WarnPercent = 80

// Usage is a measurement of one limit.
type Usage struct {
	// Used is the current usage. Requests are rejected once it reaches Limit. Limit is 0 if no limit applies.
	Used, Limit int64
	// TopConsumer is the largest user, such as "principal shop" or "lock /jobs". It may be empty.
	TopConsumer string
}

// Percent returns Used as a percentage of Limit, which may be above 100.
func (u Usage) Percent() float64 {
	if u.Limit == 0 {
		return 0
	}
	return 100 * float64(u.Used) / float64(u.Limit)
}

// UsageReport holds the highest usage of each limit that applies.
type UsageReport map[*Limit]Usage

// Observe records top's usage, keeping only the subject that is closest to its limit. A limit of 0
// means that the quota is unset, and is ignored.
func (r UsageReport) Observe(l *Limit, top TopConsumer, limit int64) {
	if limit == 0 {
		return
	}
	u := Usage{Used: top.Used, Limit: limit}
	if old, found := r[l]; found && u.Percent() <= old.Percent() {
		return
	}
	if top.Used > 0 && top.Name != "" {
		u.TopConsumer = top.Kind + " " + top.Name
	}
	r[l] = u
}

// ObserveFairShare records usage for a shared resource where each user is capped at factor times the
// remaining free capacity. The largest user hits that cap before the resource is full, so the recorded
// limit is the total usage at which that user would start being rejected.
func (r UsageReport) ObserveFairShare(l *Limit, top TopConsumer, used, total, factor int64) {
	headroom := (factor*(total-used) - top.Used) / (factor + 1)
	top.Used = max(top.Used, used) // a principal is charged for every grant of a shared lock
	r.Observe(l, top, max(1, min(total, used+headroom)+top.Used-used))
}

// TopConsumer is the largest user of a resource.
type TopConsumer struct {
	// Kind is a noun such as "principal" or "lock".
	Kind, Name string
	Used       int64
}

// PrincipalConsumer returns the TopConsumer for one principal.
func PrincipalConsumer(name string, used int64) TopConsumer {
	return TopConsumer{Kind: "principal", Name: name, Used: used}
}

// Max returns whichever of t and other has the higher usage. Ties are broken by name to keep the
// result deterministic.
func (t TopConsumer) Max(other TopConsumer) TopConsumer {
	if other.Used > t.Used || other.Used == t.Used && other.Name < t.Name {
		return other
	}
	return t
}
