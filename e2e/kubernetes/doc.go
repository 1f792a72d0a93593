// Package kubernetes tests the Helm chart against a real control plane. `make kubernetes` starts that, and runs the tests beside it.
package kubernetes
