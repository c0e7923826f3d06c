package agent

import (
	"os"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/hapb"
)

// loadWindow is over how long the rates of requests and bytes are averaged, about: a short burst
// does not make a host a busy one.
const loadWindow = 30 * time.Second

// NewLoad returns a function that tells how busy the host was since its last call. served returns
// how many requests of clients the host has answered, and their bytes; nil: that is not known.
func NewLoad(served func() (requests, bytes uint64)) func() *hapb.Load {
	var busy, all uint64
	var requests, bytes rate
	return func() *hapb.Load {
		memory, _ := os.ReadFile("/proc/meminfo")
		times, _ := os.ReadFile("/proc/stat")
		load := &hapb.Load{MemoryFree: memoryFree(string(memory))}
		b, a := processorTimes(string(times))
		if a > all {
			load.Cpu = float64(b-busy) / float64(a-all)
		}
		busy, all = b, a
		if served != nil {
			r, b := served()
			now := time.Now()
			load.Requests, load.Bytes = requests.at(now, r), bytes.at(now, b)
		}
		return load
	}
}

// rate is how fast a counter rises.
type rate struct {
	when      time.Time // of the last look
	count     uint64
	perSecond float64
}

// at looks at the counter, and returns how much it has risen per second lately. A counter that has
// fallen, since a volume was closed, says nothing about that time.
func (r *rate) at(now time.Time, count uint64) uint64 {
	if took := now.Sub(r.when); !r.when.IsZero() && took > 0 && count >= r.count {
		share := min(1, took.Seconds()/loadWindow.Seconds())
		r.perSecond += share * (float64(count-r.count)/took.Seconds() - r.perSecond)
	}
	r.when, r.count = now, count
	return uint64(r.perSecond)
}

// memoryFree returns how many bytes programs can still use, from the text of /proc/meminfo.
func memoryFree(text string) uint64 {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, "MemAvailable:"); ok {
			kilobytes, _ := strconv.ParseUint(strings.Fields(rest + " 0")[0], 10, 64)
			return kilobytes << 10
		}
	}
	return 0
}

// processorTimes returns how long all cores have worked, and how long they were there, from the
// text of /proc/stat. Its first line has: user, nice, system, idle, waiting for disks, interrupts,
// software interrupts, stolen by the hypervisor.
func processorTimes(text string) (busy, all uint64) {
	line, _, _ := strings.Cut(text, "\n")
	for i, field := range strings.Fields(line) {
		ticks, err := strconv.ParseUint(field, 10, 64)
		if err != nil || i > 8 {
			continue
		}
		all += ticks
		if i != 4 && i != 5 {
			busy += ticks
		}
	}
	return busy, all
}
