// Package rwlock provides a distributed read-write lock: many readers or one writer. Later readers
// cannot overtake a waiting writer.
//
// [RW.Read] holds the lock in shared mode, [RW.Write] in exclusive mode. [RW.Update] reads, and
// then writes only if necessary, without a write by others in between. If two readers both want to
// write, each would wait for the other, so the service rejects the second one. Update then releases
// the lock, acquires it again as a writer and repeats the read.
package rwlock
