// Package pki stores a cluster's CAs and the certificates that they issue in files. It sets the
// names and permissions of the files. Only renewals, and replacing a CA, overwrite files. Package
// certs defines the content of the certificates.
package pki
