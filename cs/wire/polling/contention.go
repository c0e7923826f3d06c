package polling

import (
	"sync/atomic"
	"time"
)

const (
	// interruption is the gap after which a polling reader concludes that another thread had its
	// processor. Without that, the reader looks every microsecond or so.
	interruption = 300 * time.Microsecond
	// contendedTime is how long no reader stays awake after an interruption.
	contendedTime = 200 * time.Millisecond
)

// contention tells whether other threads wait for a processor. Then no reader may stay awake, since
// it would take the processor from them, perhaps from the very client that it waits for. Yielding
// the processor is not enough: Linux gives it back at once to a thread that has had less of it than
// the others.
type contention struct{ until atomic.Pointer[time.Time] }

// cpuContention is the contention on this machine.
var cpuContention contention

func (c *contention) detected(now time.Time) bool {
	until := c.until.Load()
	return until != nil && now.Before(*until)
}

// observe is called by a reader that stays awake. before is when it looked last.
func (c *contention) observe(before, now time.Time) {
	if now.Sub(before) >= interruption {
		until := now.Add(contendedTime)
		c.until.Store(&until)
	}
}
