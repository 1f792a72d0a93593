//go:build unix

package auditlog

import (
	"os"
)

// ReadLastEpoch returns the epoch of the last log entry seen by the audit log in directory, or 0.
func ReadLastEpoch(directory string) uint64 {
	file, err := os.Open(joinPath(directory, positionFileName))
	if err != nil {
		return 0
	}
	defer file.Close()
	return readPosition(file).Epoch
}
