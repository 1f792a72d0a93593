package lockpath

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	validLinks   = []string{"http://ci", "HTTPS://[::1]:8080/a@b?q=<b>#c", "https://ci/" + strings.Repeat("x", MaxLinkBytes-11)}
	invalidLinks = []string{
		"javascript:alert(1)", "javascript://ci/%0Aalert(1)", "//ci", "/job", "https:ci", "https://", "https:///job", "http://:80", " http://ci",
		"https://me:hunter2@ci", "https://ci\\@evil", "http://ci/\n", "http://ci/\x7f", "http://ci/\u202e", "http://ci/\xff", "http\u017f://ci",
		validLinks[2] + "x",
	}
)

func TestValidateLink(t *testing.T) {
	require.NoError(t, ValidateLink(""))
	for _, link := range validLinks {
		require.NoError(t, ValidateLink(link))
	}
	for _, link := range invalidLinks {
		err := ValidateLink(link)
		require.ErrorContains(t, err, "invalid link", "%q", link)
		assert.NotContains(t, err.Error(), "hunter2")
	}
}

func FuzzValidateLink(f *testing.F) {
	for _, link := range append(validLinks, invalidLinks...) {
		f.Add(link)
	}
	f.Fuzz(func(t *testing.T, link string) {
		if u, err := url.Parse(link); ValidateLink(link) == nil && link != "" && err == nil {
			require.Contains(t, []string{"http", "https"}, u.Scheme)
			require.NotEmpty(t, u.Host)
			require.Nil(t, u.User)
		}
	})
}
