package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// UpdateGrant extends, writes under and converts a grant that was kept by EndActionKeepGrant, in that
// order. Unlike Acquire, it can change a grant repeatedly, and while later grants are nested in it.
type UpdateGrant struct {
	// GrantIndex selects a kept grant, counting from the oldest and wrapping around.
	GrantIndex int
	// WriteValue writes an ephemeral value.
	WriteValue bool
	// The remaining fields have the same meaning as in Acquire.
	ConvertTo                         Mode
	MaxConvertWait, ExtendTo, Timeout time.Duration
}

func (u *UpdateGrant) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Int("grant", &u.GrantIndex, 0, 16, 0), planfield.Bool("value", &u.WriteValue),
		planfield.Enum("become", &u.ConvertTo, optionalModeNames, ModeNone), durationOrForeverField("become-wait", &u.MaxConvertWait, 0),
		planfield.Duration("extend", &u.ExtendTo, 0, maxDurationFieldValue, 0),
		planfield.Duration("timeout", &u.Timeout, 0, maxDurationFieldValue, 0),
	}
}
