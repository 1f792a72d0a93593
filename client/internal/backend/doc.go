// Package backend gives the packages below client access to its internal API, without adding
// anything to the public one.
//
// Client and Cluster embed a [Handle]. Its only method is unexported, so the API is reachable only
// through [Of]. The API's type is a type parameter because this package cannot import client.
package backend
