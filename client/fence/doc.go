// Package fence checks, at a resource that a lock protects, whether a write comes too late. It does
// not contact the lock service, so it works wherever the resource is: in another process, machine
// or database.
//
// A lock service cannot stop a process that was suspended, lost its lock meanwhile, and then
// finishes an old write. Only the resource can reject that write. Every grant has a token, which is
// higher than those of all earlier grants of the lock, and a floor, the token of the last
// incompatible grant before it. Writers pass both. The guard stores the highest floor that it has
// seen for each resource, and rejects a write whose token is not above it.
//
// # What is promised
//
//   - A write that the guard accepted has a token above every floor that the guard
//     had seen for the resource. Once a holder has written, or installed its floor,
//     no earlier holder of an incompatible lock can write.
//   - The highest floor only rises, and it is stored before the check succeeds. A
//     guard that loses its store loses its promise.
//   - Compatible holders do not exclude each other: two shared holders with the
//     tokens 5 and 6 have the same floor and may both write. (Rejecting everything
//     below the highest token would be wrong for them.)
//
// # What is not promised
//
//   - Until a new holder's first write or [Guard.Install], the resource does not
//     know of the new holder and accepts late writes of the previous one. Where
//     that matters, install the floor before the first read, as a write barrier.
//   - The check and the write must be one atomic step. Otherwise another write may
//     come between them. Use [Guard.Do], or a database transaction with [SQL].
//   - The guard trusts the tokens and floors that writers pass.
package fence
