//go:build !wasip1

package client

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"lockstep/internal/locate"
	"lockstep/transport/certs"
	"lockstep/transport/clocks"
	"lockstep/transport/renewal"
)

// certificateInterval is how often a client looks for changed certificate files while it is connected.
const certificateInterval = time.Minute

// credentials holds the certificates of a client. If they come from files, it reads the files again for each
// new connection, so that a client can run for longer than its certificate is valid.
type credentials struct {
	keeper *renewal.Reloader
	// fixed is set for given bytes, which never change.
	fixed bool
}

// newCredentials returns the given certificates, or those in the files that were found. It returns ErrInvalid if they
// cannot be used.
func newCredentials(given *locate.PEM, found *locate.Found, clocks clocks.Clocks, logger *slog.Logger) (*credentials, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	names, from := certs.Pair{}, "the given bytes"
	var files locate.Found
	if given == nil {
		files = *found
		for _, name := range []*string{&files.CA.Value, &files.Cert.Value, &files.Key.Value} {
			*name = absolute(*name)
		}
		names, from = certs.Pair{File: files.Cert.Value, KeyFile: files.Key.Value, CAFile: files.CA.Value}, files.Cert.Value
	}
	read := func() (renewal.Files, error) {
		if given != nil {
			return renewal.Files(*given), nil
		}
		p, err := files.Read()
		return renewal.Files(p), err
	}
	first, err := read()
	if err != nil {
		return nil, unusable(err, "")
	}
	keeper, err := renewal.New(first, renewal.Deps{
		Read: read,
		Load: func(f renewal.Files) (*certs.Credentials, error) {
			return load(f, names, found.ServerName.Value, clocks.Wall)
		},
		Clock:  clocks.Mono,
		Logger: logger,
	})
	if err != nil {
		return nil, unusable(err, "certificates from %s", from)
	}
	return &credentials{keeper: keeper, fixed: given != nil}, nil
}

// absolute makes a file's name independent of later changes of the working directory.
func absolute(name string) string {
	if full, err := filepath.Abs(name); err == nil && name != locate.AsText {
		return full
	}
	return name
}

func load(f renewal.Files, names certs.Pair, serverName string, wall func() time.Time) (*certs.Credentials, error) {
	names.Cert, names.Key = f.Cert, f.Key
	own, err := certs.Load(f.CA, names, wall)
	if err != nil {
		return nil, err
	}
	if own.Node != "" {
		return nil, fmt.Errorf("%w: it belongs to node %s; use a client certificate", certs.ErrKind, own.Node)
	}
	own.ServerName = serverName
	return own, nil
}

// current returns the credentials for a new connection.
func (c *credentials) current() *certs.Credentials {
	if !c.fixed {
		c.keeper.Refresh()
	}
	return c.keeper.Current()
}

// follow closes connections of the network to nodes that are no longer trusted, and logs when a certificate
// expires soon, until the returned function is called.
func (c *credentials) follow(network renewal.Connections) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go c.keeper.Follow(ctx, certificateInterval, network)
	return cancel
}
