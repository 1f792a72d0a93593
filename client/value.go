package client

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"unicode/utf8"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// MaxValue is the maximum size of a lock's value in bytes.
const MaxValue = 4096

// Version numbers the writes of values. It rises with every write and is never reused, even if the
// value was cleared in between. 0 means that there is no value. Its text and JSON form is a decimal
// string.
type Version uint64

// String returns the version in decimal.
func (v Version) String() string { return strconv.FormatUint(uint64(v), 10) }

// MarshalText implements encoding.TextMarshaler.
func (v Version) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(v), 10), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Version) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return invalid("", "version %q is not a number", text)
	}
	*v = Version(n)
	return nil
}

// Value is the data stored with a lock. The zero Value means that the lock has none.
type Value struct {
	Data    []byte
	Version Version
	// Grant is the token of the grant whose end clears the value, 0 if the value stays.
	Grant Token
}

func (v *Value) clone() *Value {
	if v == nil {
		return nil
	}
	return &Value{Data: slices.Clone(v.Data), Version: v.Version, Grant: v.Grant}
}

// valueJSON is the JSON form of a Value: UTF-8 as text, other bytes in base64.
type valueJSON struct {
	Text    string  `json:"text,omitempty"`
	Base64  []byte  `json:"base64,omitempty"`
	Version Version `json:"version"`
	Grant   Token   `json:"grant,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (v Value) MarshalJSON() ([]byte, error) {
	j := valueJSON{Version: v.Version, Grant: v.Grant}
	if utf8.Valid(v.Data) {
		j.Text = string(v.Data)
	} else {
		j.Base64 = v.Data
	}
	return json.Marshal(j)
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *Value) UnmarshalJSON(data []byte) error {
	var j valueJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	*v = Value{Data: j.Base64, Version: j.Version, Grant: j.Grant}
	if j.Text != "" {
		v.Data = []byte(j.Text)
	}
	return nil
}

// Value reads the value of the lock at path, whether or not the lock is held. If the lock has no
// value, it returns the zero Value. It returns the same errors as ListLocks.
func (c *Client) Value(ctx context.Context, path string, opts ...ReadOption) (Value, error) {
	options := readOptionsOf(opts)
	m := &lockstepv1.ListLocks{Prefix: path, Consistency: options.consistency(), Limit: 1} // the lock itself is listed first
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
	page, err := read(ctx, c, "read value", path, options, frame, (*lockstepv1.NodeFrame).GetLockList)
	if err != nil {
		return Value{}, err
	}
	for _, l := range page.GetLocks() {
		if v := value(l.GetValue()); v != nil && l.GetPath() == path {
			return *v, nil
		}
	}
	return Value{}, nil
}
