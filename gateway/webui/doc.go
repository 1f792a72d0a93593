// Package webui holds the web page, which shows who holds locks and why others wait. It has no access to a cluster: the page calls
// the public HTTP API, as any other client does.
//
// "make ui" builds index.html from the folder src. DESIGN.md describes that code.
package webui
