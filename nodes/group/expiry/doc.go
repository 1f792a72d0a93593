// Package expiry tracks session deadlines on the leader. It decides when to expire a session and
// when to record its unresponsive time (the time since its last heartbeat) in the log. The caller
// supplies the time and proposes the resulting commands. A heartbeat only extends a deadline after
// a quorum check or a committed Alive command.
package expiry
