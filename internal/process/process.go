// Package process identifies other processes of this host.
package process

import (
	"bytes"
	"fmt"
	"os"
)

// Identity returns PID.START.BOOT, which no other process shares, or "" if it is unknown.
func Identity(pid int) string {
	const startField = 19 // counted from the end of the command name, which can contain anything
	stat, statErr := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	boot := Boot()
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if statErr != nil || boot == "" || len(fields) <= startField {
		return ""
	}
	return fmt.Sprintf("%d.%s.%s", pid, fields[startField], boot)
}

// Boot returns the ID of this boot of the host, or "" if it is unknown.
func Boot() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(bytes.TrimSpace(id))
}
