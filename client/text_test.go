package client

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A text that cannot be sent is refused at once, and disturbs nobody else on the connection.
func TestTextThatCannotBeSent(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c")
		session := c.session(t)
		held := acquired(t, session.Lock("/a"))
		began := c.home.mono().Now()
		for name, text := range map[string]string{"not UTF-8": "/caf\xe9", "too long": "/" + strings.Repeat("a", maxStringBytes)} {
			_, err := c.NewSession(t.Context(), WithLabel(text))
			calls := map[string]error{"label": err}
			_, calls["lock"] = session.Lock(text).Acquire(t.Context())
			_, calls["locks"] = session.Locks([]LockRequest{{Path: "/b"}, {Path: text}}).Acquire(t.Context())
			_, calls["set value"] = session.SetValue(t.Context(), text, nil)
			_, calls["value"] = c.Value(t.Context(), text)
			_, calls["list"] = c.ListLocks(t.Context(), text).Collect()
			for _, err := range c.Watch(t.Context(), text) {
				calls["watch"] = err
			}
			for call, err := range calls {
				require.ErrorIs(t, err, ErrInvalid, "%s %s", call, name)
			}
		}
		assert.Less(t, c.home.mono().Since(began), time.Second)
		assert.True(t, held.Held())
		require.NoError(t, held.Release(context.Background()))
	})
}
