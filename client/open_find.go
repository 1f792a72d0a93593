//go:build !wasip1

package client

import (
	"errors"
	"fmt"

	"lockstep/internal/locate"
)

// find returns endpoints and certificates from the options, the environment, the configuration files
// or the data directory.
func (o *openOptions) find() (*locate.Found, error) {
	if o.pem != nil && (o.ca != "" || o.cert != "" || o.key != "") {
		return nil, unusable(nil, "certificates are given as bytes and as files: leave out WithTLS or WithTLSFiles")
	}
	found, err := locate.Find(o.request())
	if err != nil {
		return nil, unusable(err, "")
	}
	return found, nil
}

func (o *openOptions) request() locate.Request {
	return locate.Request{
		Endpoints: o.endpoints, CA: o.ca, Cert: o.cert, Key: o.key, HasCertificates: o.pem != nil,
		DataDir: o.dataDir, Cluster: o.cluster, ConfigFile: o.configFile, Transport: o.transport,
		ServerName: o.serverName, OnlyEndpoints: o.onlyEndpoints,
	}
}

// findAgain returns the endpoints of the same cluster as they are configured now, or nil.
func (o *openOptions) findAgain(before *locate.Found) []string {
	now, err := locate.Find(o.request())
	if err != nil || now.Cluster.Value != before.Cluster.Value {
		return nil
	}
	return now.Endpoints
}

// unusable returns the error for options, variables or files that Open cannot use.
func unusable(cause error, format string, args ...any) error {
	return &Error{Op: opOpen, Err: ErrInvalid, Detail: fmt.Sprintf(format, args...), Cause: cause}
}

// located adds the origin of the endpoints and certificates to a connection error, unless the
// caller gave them.
func located(err error, found *locate.Found) error {
	var failed *Error
	from := found.Origins()
	if !errors.As(err, &failed) || from == "" || errors.Is(err, ErrInvalid) && failed.Reason == "" {
		return err
	}
	more := *failed
	switch {
	case more.Detail == "" && more.Cause != nil:
		more.Cause = fmt.Errorf("%w (%s)", more.Cause, from)
	case more.Detail != "":
		more.Detail += "; " + from
	default:
		more.Detail = from
	}
	return &more
}
