package wire

import "time"

const (
	// writeAllowance and allowancePerKiB give the time that a write to the page cache may take.
	writeAllowance  = 250 * time.Microsecond
	allowancePerKiB = 4 * time.Microsecond
	// slowDebt is the debt from which the writes of a volume go to workers.
	slowDebt = 4 * time.Millisecond
	// maxDebt bounds the debt, so that some fifteen fast writes end a slow period.
	maxDebt = 2 * slowDebt
)

// pace detects volumes whose small writes wait although the engine expected them not to. Each write
// adds the time that it took beyond its allowance to the volume's debt, or subtracts the time that
// it saved. This catches one long wait as well as many short ones, while a thread that was merely
// preempted diverts only a few writes. Concurrent updates may be lost, which affects only which
// goroutine does a write.
type pace struct{ debts perVolume }

// slow reports whether the volume's writes are expected to wait.
func (p *pace) slow(file uint64) bool { return time.Duration(p.debts.of(file).Load()) >= slowDebt }

// observe records the duration of a write or batch of the given length.
func (p *pace) observe(file uint64, length uint32, took time.Duration) {
	debt := p.debts.of(file)
	old := time.Duration(debt.Load())
	if now := min(max(old+took-writeAllowance-time.Duration(length>>10)*allowancePerKiB, 0), maxDebt); now != old {
		debt.Store(int64(now))
	}
}

// stalled records a write that has taken long and is still in progress.
func (p *pace) stalled(file uint64) { p.debts.of(file).Store(int64(maxDebt)) }
