package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"pstorage/internal/smallfile"
)

const (
	// journalTime bounds how long the system's journal may take to answer.
	journalTime = 3 * time.Second
	// journalLines is how much of it is asked for.
	journalLines = "10000"
)

// hostFiles say what matters most about a machine.
var hostFiles = []string{
	"/proc/version", "/etc/os-release", "/proc/uptime", "/proc/loadavg", "/proc/meminfo",
	"/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory", "/proc/net/dev", "/proc/diskstats", "/proc/self/limits", "/proc/self/status",
}

func describeHost() ([]byte, error) {
	var out bytes.Buffer
	fmt.Fprintf(&out, "time: %v\n", time.Now().Format(time.RFC3339Nano))
	for _, name := range hostFiles {
		text, err := smallfile.Read(name, smallfile.DefaultLimit)
		if err != nil {
			text = []byte(err.Error() + "\n")
		}
		fmt.Fprintf(&out, "\n== %s\n%s", name, text)
	}
	return out.Bytes(), nil
}

// Journal returns what the system's journal has of the daemons on this machine, also of those that
// have ended.
func Journal() ([]byte, error) { return readJournal("--unit=pstorage-*") }

// kernelLog returns the kernel's messages, in which disks and network cards fail.
func kernelLog() ([]byte, error) { return readJournal("--dmesg") }

// ofService returns a function that reads nothing unless systemd has started this process.
func ofService(read func() ([]byte, error)) func() ([]byte, error) {
	return func() ([]byte, error) {
		if os.Getenv("JOURNAL_STREAM") == "" {
			return nil, nil
		}
		return read()
	}
}

func readJournal(of string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), journalTime)
	defer cancel()
	read := exec.CommandContext(ctx, "journalctl", of, "--lines="+journalLines, "--output=short-iso", "--no-pager", "--quiet")
	read.WaitDelay = time.Second
	text, err := read.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, nil
	}
	return text, err
}
