//go:build unix

package main

import (
	"errors"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/prose"
	"lockstep/transport/authn"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
)

// certPollInterval is how often the node polls its certificate files for changes. The reload times
// in docs/operate/tls.md depend on it.
const certPollInterval = 5 * time.Second

func loadNodeCredentials(s *nodeconfig.Settings) (*certs.Credentials, error) {
	files, err := readCredentialFiles(s)
	if err != nil {
		return nil, err
	}
	return parseCredentialFiles(s, files)
}

func readCredentialFiles(s *nodeconfig.Settings) (files certreload.CredentialFiles, err error) {
	files, err = s.TLS.ReadFiles()
	if err != nil {
		return files, exitErrorf(exitcode.InvalidConfig, "%w",
			withSuggestedFix(err, "install the files created by `lockstepd certs node "+s.NodeID+"`"))
	}
	return files, nil
}

// parseCredentialFiles parses the files. It fails if the certificate belongs to another node or would be
// rejected by peers, or if other users can read the key.
func parseCredentialFiles(s *nodeconfig.Settings, files certreload.CredentialFiles) (*certs.Credentials, error) {
	c, err := s.TLS.LoadCredentials(files, s.NodeID)
	if err == nil {
		err = c.Validate()
	}
	switch {
	case errors.Is(err, certs.ErrUnknownCA):
		return nil, exitErrorf(exitcode.InvalidConfig, "certificates: %w; if the CA is being rotated, update tls.ca with the new ca.pem first",
			err)
	case errors.Is(err, certs.ErrWrongCertType):
		return nil, exitErrorf(exitcode.InvalidConfig,
			"tls.certificate: %w; check the node ID, issue a certificate with `lockstepd certs node %s`, or see docs/operate/external-ca.md",
			err, s.NodeID)
	case errors.Is(err, certs.ErrExpired):
		return nil, exitErrorf(exitcode.InvalidConfig, "tls.certificate: %w; renew it with `lockstepd certs renew` or through your external CA",
			err)
	case err != nil:
		return nil, exitErrorf(exitcode.InvalidConfig, "certificates: %w", err)
	}
	if err := checkKeyPermissions(s.TLS.KeyFile); err != nil {
		return nil, err
	}
	return c, nil
}

// checkKeyPermissions returns an error if other users can read the private key. A root-owned file may
// be group-readable, since that is how OS packages and Kubernetes share a secret with a service.
func checkKeyPermissions(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return exitErrorf(exitcode.InvalidConfig, "tls.key: %w", err)
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	ownedByRoot := ok && owner.Uid == 0
	others := os.FileMode(0o077)
	if ownedByRoot {
		others = 0o037
	}
	switch {
	case info.Mode().Perm()&others == 0:
		return nil
	case ownedByRoot && os.Geteuid() != 0:
		return exitErrorf(exitcode.InvalidConfig, "tls.key: other users can read %s: run chgrp %d %s && chmod 640 %[3]s",
			path, os.Getegid(), prose.SafeShellArg(path, "FILE"))
	default:
		return exitErrorf(exitcode.InvalidConfig, "tls.key: other users can read %s: run chmod 600 %s", path, prose.SafeShellArg(path, "FILE"))
	}
}

// newCertReloader returns a reloader for the node's certificates, so that they can be rotated without a restart.
func newCertReloader(s *nodeconfig.Settings, logger *slog.Logger) (*certreload.Reloader, error) {
	files, err := readCredentialFiles(s)
	if err != nil {
		return nil, err
	}
	return certreload.New(files, certreload.Deps{
		ReadFiles:       func() (certreload.CredentialFiles, error) { return readCredentialFiles(s) },
		LoadCredentials: func(f certreload.CredentialFiles) (*certs.Credentials, error) { return parseCredentialFiles(s, f) },
		Clock:           clockwork.NewRealClock(),
		Logger:          logger,
	})
}

func buildCertificateStatus(creds *certs.Credentials, authenticator *authn.Authenticator) *lockstepv1.Certificates {
	clients := authenticator.ClientCountsByCA()
	report := &lockstepv1.Certificates{
		Serial: creds.Serial, IssuedS: creds.IssuedAt.Unix(), ValidUntilS: creds.NotAfter.Unix(), Issuer: creds.IssuerID,
	}
	for _, a := range creds.CAs() {
		report.Cas = append(report.Cas,
			&lockstepv1.CA{Id: a.ID, Name: a.Name, ValidUntilS: a.NotAfter.Unix(), Clients: uint64(clients[a.ID])})
	}
	return report
}
