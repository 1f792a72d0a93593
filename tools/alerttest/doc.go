// Package alerttest tests the alert rules and the dashboard with the query engine of Prometheus. It is a module of its
// own because that engine needs many others.
package alerttest
