package client

import (
	"cmp"
	"errors"

	"lockstep/internal/clientapi"
)

const opOpen = "open"

// validateConfig returns an error that describes every invalid field.
func validateConfig(c clientapi.Config) error {
	var errs []error
	reject := func(format string, args ...any) {
		errs = append(errs, newInvalidError(opOpen, format, args...))
	}
	if len(c.Endpoints) == 0 {
		reject("Endpoints is empty: specify at least one node address")
	}
	for i, e := range c.Endpoints {
		if e == "" {
			reject("Endpoints[%d] is empty", i)
		}
	}
	if len(c.Agent) > maxAgentBytes {
		reject("Agent is too long: %d bytes (maximum %d)", len(c.Agent), maxAgentBytes)
	}
	if len(c.Host) > maxHostBytes {
		reject("Host is too long: %d bytes (maximum %d)", len(c.Host), maxHostBytes)
	}
	if err := cmp.Or(checkString("Agent", c.Agent), checkString("Host", c.Host)); err != nil {
		reject("%v", err)
	}
	if err := checkString("Cluster", c.Cluster); err != nil {
		reject("%v", err)
	}
	if c.Connections < 1 || c.Connections > MaxConnections {
		reject("invalid Connections %d: must be between 1 and %d", c.Connections, MaxConnections)
	}
	if c.TTL < 0 {
		reject("TTL must not be negative, got %v", c.TTL)
	}
	if c.DialTimeout <= 0 {
		reject("DialTimeout must be positive, got %v", c.DialTimeout)
	}
	if c.RequestTimeout < 0 {
		reject("RequestTimeout must not be negative, got %v", c.RequestTimeout)
	}
	if c.BreakerTimeout < 0 {
		reject("BreakerTimeout must not be negative, got %v", c.BreakerTimeout)
	}
	if c.ResponseTimeout <= 0 {
		reject("ResponseTimeout must be positive, got %v", c.ResponseTimeout)
	}
	if c.BackoffMin <= 0 || c.BackoffMax < c.BackoffMin {
		reject("BackoffMin %v and BackoffMax %v must satisfy 0 < BackoffMin <= BackoffMax", c.BackoffMin, c.BackoffMax)
	}
	return errors.Join(errs...)
}

func validateDeps(d clientapi.Deps) error {
	var errs []error
	if d.Network == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Network is missing"))
	}
	if d.Clocks.Mono == nil || d.Clocks.Boot == nil || d.Clocks.Wall == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Clocks needs all three clocks"))
	}
	if d.Rand == nil {
		errs = append(errs, newInvalidError(opOpen, "Deps.Rand is missing"))
	}
	return errors.Join(errs...)
}
