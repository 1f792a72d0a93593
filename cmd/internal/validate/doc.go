// Package validate checks the names and addresses that both lockstep and lockstepd accept.
package validate
