// Package describe generates plain-English explanations of who holds a lock, why requests are waiting,
// and what an operator can do about it. It only uses the LockDetails passed in, so it cannot leak data that
// the reader is not allowed to see. All times are relative.
package describe
