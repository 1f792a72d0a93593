// Package capacity lists the limits that can fill up and make a cluster reject requests. The
// metrics, the near-limit alert and `lockstep status` are all derived from this list.
//
// Limits are enforced elsewhere. Each enforcing package records its current usage in a UsageReport.
package capacity
