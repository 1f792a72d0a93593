// Package prose formats text for people. It spells out durations, sizes and counts, and escapes
// untrusted strings for terminals and shells.
package prose
