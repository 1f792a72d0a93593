// Package schedule derives run IDs from cron schedules and timestamps. It reads no clock and no
// file, so all nodes of one version derive the same ID. It does not start jobs.
//
// Nodes call it before they propose a command. Only the resulting ID enters the log.
package schedule
