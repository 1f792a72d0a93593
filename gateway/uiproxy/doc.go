// Package uiproxy serves the web page and the HTTP API to this machine without TLS, and passes requests to a cluster with a client's
// certificate. So nodes have no code that serves anybody without credentials. It rejects requests for other host names, and with
// Tickets those of other users.
package uiproxy
