// Package adminserver serves HTTP to probes, scrapers and operators. It decides who may see what, and
// bounds what an unauthenticated peer can make the node hold: connections, requests, and the time that each takes.
package adminserver
