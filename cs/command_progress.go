package cs

import (
	"sync"
	"time"

	"pstorage/meta/metapb"
)

// commandProgress reports the completed steps of the admission, or of the command that the executor
// runs. The leader then waits for a slow disk, but not for one that hangs.
//
// An admission reports as command 0. It must not send heartbeats instead: a reverted process could
// raise its count of them until the leader accepts it (R6revert).
type commandProgress struct {
	mu       sync.Mutex
	command  uint64
	out      chan<- *metapb.FromServer
	reported time.Time
}

// begin attributes the following steps to a command.
func (p *commandProgress) begin(command uint64, out chan<- *metapb.FromServer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.command, p.out, p.reported = command, out, time.Now()
}

// step reports progress, at most once in a progressInterval. It does not block.
func (p *commandProgress) step() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.reported) < progressInterval {
		return
	}
	select {
	case p.out <- &metapb.FromServer{Message: &metapb.FromServer_Progress{Progress: &metapb.Progress{Id: p.command}}}:
		p.reported = time.Now()
	default:
	}
}

// beginAdmission returns the step function of an admission, during which no sender runs.
func (p *commandProgress) beginAdmission(st stream) (step func()) {
	out := make(chan *metapb.FromServer, 1)
	p.begin(0, out)
	return func() {
		if p.step(); len(out) > 0 {
			_ = st.Send(<-out) // the next Recv returns the stream's error
		}
	}
}
