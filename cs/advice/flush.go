package advice

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	flushes = 15
	// fastestFlush is half a revolution at 15,000 rpm. A rotating disk that writes the same block
	// again and again has to wait a whole one each time.
	fastestFlush = 2 * time.Millisecond
)

// flushTime returns the median time that it takes to overwrite one block and flush it.
func flushTime(dir string) time.Duration {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return 0
	}
	file := os.NewFile(uintptr(fd), dir)
	defer file.Close()
	block, times := make([]byte, 4096), make([]time.Duration, flushes)
	for i := range times {
		block[0]++
		began := time.Now()
		if _, err := file.WriteAt(block, 0); err != nil || unix.Fdatasync(fd) != nil {
			return 0
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[flushes/2]
}
