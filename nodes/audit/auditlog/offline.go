//go:build unix

package auditlog

import (
	"os"
)

// LastEpoch returns the epoch of the last log entry seen by the audit log in directory, or 0.
func LastEpoch(directory string) uint64 {
	file, err := os.Open(join(directory, positionFile))
	if err != nil {
		return 0
	}
	defer file.Close()
	return positionIn(file).Epoch
}
