// Package uiproxy serves the web UI and the HTTP API locally over plain HTTP, and forwards API requests to a
// cluster using a client certificate. This way, nodes never need to serve the API without authentication. The
// proxy rejects unexpected Host headers, and TicketAuth can be used to keep out other local users.
package uiproxy
