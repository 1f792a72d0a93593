// Package schedule maps a clock reading to a scheduled time of a cron expression. It reads no clock, and starts no job.
//
// It embeds the time zone database, about 400 KiB, for machines that have none.
package schedule
