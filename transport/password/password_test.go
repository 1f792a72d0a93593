package password_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport/password"
)

func TestNewGeneratesUniqueIDsAndSecrets(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		text, id := password.New()
		require.Regexp(t, `^lockstep_`+id+`_[0-9a-f]{32}$`, text)
		require.True(t, password.IsID(id))
		for _, part := range strings.Split(text, "_")[1:] {
			seen[part] = true
		}
	}
	require.Len(t, seen, 200)
}

func FuzzID(f *testing.F) {
	const good = "lockstep_0123456789ab_0123456789abcdef0123456789abcdef"
	for _, seed := range []string{"", "lockstep_", good, good + "\n", good[1:] + "0", strings.Replace(good, "5", "G", 1)} {
		f.Add(seed)
	}
	form := regexp.MustCompile(`^lockstep_([0-9a-f]{12})_`)
	f.Fuzz(func(t *testing.T, text string) {
		want := ""
		if m := form.FindStringSubmatch(text); m != nil && len(text) == len(good) {
			want = m[1]
		}
		id, ok := password.ParseID(text)
		require.Equal(t, want, id)
		require.Equal(t, want != "", ok)
	})
}
