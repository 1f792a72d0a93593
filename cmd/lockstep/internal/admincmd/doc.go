// Package admincmd has the commands for operators: status, members, policies, access control, passwords, backups and benchmarks.
package admincmd
