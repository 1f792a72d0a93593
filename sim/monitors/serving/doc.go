// Package serving monitors the rules by which nodes serve requests, and by which clients rely on the responses. It judges from the
// plaintext of streams, the log and the machines' clocks, and does not wait until a broken rule does harm.
//
// A tap sees a message before its receiver acts on it, and after its sender has decided it. Each monitor uses these moments only as
// such bounds, so no delay of a process can cause a finding. A rule compares readings of one machine's clock, and needs no margin
// for clock rates.
package serving
