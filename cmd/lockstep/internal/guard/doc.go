// Package guard runs a process between lockstep and the command that lockstep runs. The guard has
// its own timer: it kills the command at the deadline even if lockstep was stopped, and at once if
// lockstep was killed. The command never runs without a deadline.
//
// The command stays in the process group of lockstep's caller, so that the terminal, pipelines and
// shells treat it as if it ran without lockstep. The guard therefore finds the command's processes by
// their descent; see [tree.membersIn].
package guard
