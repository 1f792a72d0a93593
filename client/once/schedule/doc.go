// Package schedule decides which tick of a cron expression a clock reading belongs to. It reads no clock, and starts no job.
//
// It embeds the time zone database, about 400 KiB, for machines that have none.
package schedule
