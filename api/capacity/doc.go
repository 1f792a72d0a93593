// Package capacity lists the limits that can fill up and make a cluster reject requests. The
// metrics, the near-limit alert and `lockstep status` are all derived from this list.
//
// It enforces nothing. The package that enforces a limit also measures it, into a Report.
package capacity
