package cli

import (
	"fmt"
	"strings"
	"time"

	"lockstep/cmd/internal/render"
	"lockstep/internal/clientconfig"
	"lockstep/internal/diagnosis"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
)

// CheckCertificate loads and validates the client certificate. On failure, the error is also recorded
// in the result's ErrorMessage field.
func CheckCertificate(found *clientconfig.ResolvedConfig, now time.Time) (render.Certificate, error) {
	pem, err := found.ReadCredentials()
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrInvalidConfig, err)
		return render.Certificate{ErrorMessage: FormatError(err)}, err
	}
	credentials, err := certs.Load(pem.CA, certs.KeyPair{
		Cert: pem.Cert, Key: pem.Key, CertFile: found.Cert.Value, KeyFile: found.Key.Value, CAFile: found.CA.Value,
	}, func() time.Time { return now })
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	case credentials.Node != "":
		err = fmt.Errorf("%s is the certificate of node %s: %w", found.Cert.Value, credentials.Node, certs.ErrWrongCertType)
	default:
		err = credentials.Validate()
	}
	if err != nil {
		return render.Certificate{ErrorMessage: FormatError(err)}, err
	}
	until := credentials.NotAfter.UTC()
	description := fmt.Sprintf("your certificate %s (%s)", found.Cert.Value, credentials.Principal)
	result := render.Certificate{Principal: credentials.Principal, ValidUntil: &until}
	if names := credentials.Names(); len(names) > 1 {
		result.Principal, result.Names = "", names
	}
	if credentials.ExpiresSoon(certreload.ExpiryWarningPeriod) {
		result.ExpiryWarning = strings.Join(diagnosis.ExpiryWarnings(description, until, now), "")
	}
	return result, nil
}
