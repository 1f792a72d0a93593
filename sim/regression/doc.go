// Package regression checks stored plans. Every run of a plan must pass. A plan may also claim to
// reach coverage marks, which depends on the schedule and so gets several attempts.
package regression
