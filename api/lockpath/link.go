package lockpath

import (
	"errors"
	"fmt"
	"strings"
)

// MaxLinkBytes is the maximum length of a job link.
const MaxLinkBytes = 512

// ValidateLink accepts the empty link and absolute http and https URLs without credentials. The error
// does not quote the link, which may contain a password.
//
// It avoids net/url because replicas built with different Go versions must agree.
func ValidateLink(link string) error {
	scheme, ca, _ := strings.Cut(link, "://")
	if end := strings.IndexAny(ca, "/?#"); end >= 0 {
		ca = ca[:end]
	}
	switch {
	case link == "":
		return nil
	case len(link) > MaxLinkBytes:
		return fmt.Errorf("the link has %d bytes, at most %d are allowed", len(link), MaxLinkBytes)
	case !strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https") || ca == "" || ca[0] == ':':
		return errors.New("the link must begin with http:// or https:// and the name of a host")
	case strings.ContainsFunc(link, func(r rune) bool { return r <= ' ' || r > '~' || r == '\\' }):
		return errors.New("the link contains a space, a backslash or a character that is not printable ASCII: percent-encode it")
	case strings.Contains(ca, "@"):
		return errors.New("the link contains a user name or password, which others would see: leave it out")
	}
	return nil
}
