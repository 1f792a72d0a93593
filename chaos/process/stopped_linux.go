package process

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
)

func allThreadsStopped(pid int) bool {
	stats, err := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/stat")
	if err != nil || len(stats) == 0 {
		return false
	}
	for _, path := range stats {
		stat, err := os.ReadFile(path)
		// The state follows the name, which is in parentheses.
		end := bytes.LastIndexByte(stat, ')')
		if err != nil || end < 0 || len(stat) < end+3 || stat[end+2] != 'T' {
			return false
		}
	}
	return true
}
