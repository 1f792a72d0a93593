// Package guard runs a watchdog process between lockstep and the user's command. The guard kills the
// command at a deadline even if lockstep is suspended, and immediately if lockstep is killed. The
// command never runs without a deadline.
//
// The command remains in the caller's process group, so terminals, pipelines and job control work as usual. The
// guard therefore finds the command's processes by walking the process tree; see [processTree.selectProcesses].
package guard
