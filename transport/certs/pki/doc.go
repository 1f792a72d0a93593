// Package pki stores a cluster's authorities and the certificates that they issue in files. It sets the
// names and permissions of the files. Only renewals, and replacing an authority, overwrite files. Package
// certs defines the content of the certificates.
package pki
