package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"lockstep/client"
)

const (
	// ReleaseTimeout is the timeout for releasing a lock. If it elapses, the lock is released when the
	// session expires.
	ReleaseTimeout = 5 * time.Second
	// maxLabelRunes is the maximum length of a label in characters, so that labels fit into a table.
	maxLabelRunes = 64
)

// ProcessLabel returns the label that `lockstep sessions` shows for this process.
func ProcessLabel(command string) string {
	username := "unknown"
	if u, err := user.Current(); err == nil {
		username = u.Username
	}
	l := strings.ToValidUTF8(fmt.Sprintf("%s@%s %s", username, ProcessName(), filepath.Base(command)), "?")
	return fmt.Sprintf("%.*s", maxLabelRunes, l)
}

// ProcessName returns the hostname and process ID, formatted as "host[pid]".
func ProcessName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s[%d]", host, os.Getpid())
}

// EndSession closes the session, releasing its locks. A failure only prints a warning, because the
// cluster releases the locks when the session expires.
func EndSession(out Output, session *client.Session) {
	if err := EndSessionWithTimeout(session, ReleaseTimeout); err != nil {
		if errors.Is(err, client.ErrOutcomeUnknown) {
			err = ErrNoResponse
		}
		out.Notef("could not release the lock: %s", FormatError(err))
		out.Notef("the lock will be released when the session expires, at most %v after the cluster recovers", session.TTL())
	}
}

// EndSessionWithTimeout ends a session, and returns an error if the session may still exist.
func EndSessionWithTimeout(session *client.Session, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := session.End(ctx); !errors.Is(err, client.ErrSessionExpired) && !errors.Is(err, client.ReasonClosed) {
		return err
	}
	return nil
}
