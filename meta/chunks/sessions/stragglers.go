package sessions

import "time"

// A disk that does at least this much per second is slow because of its load. Dropping its replicas
// would only move that load, and add rebuilds to it.
const (
	busyTransfers = 50
	busyBytes     = 4 << 20
)

// stragglerHoldDowns is the step at which a straggler's hold-downs begin: about ten minutes. The
// earlier steps are too short, because clients need 10 s or more to recognize it again.
const stragglerHoldDowns = 4

// Busy reports whether a server's load can explain slow answers. It is true if the load is unknown.
func (s *Session) Busy() bool {
	beat, _ := s.Load()
	if d := beat.GetActivity().GetDisk(); d != nil {
		transfer := time.Duration(max(d.ReadUs, d.WriteUs, 1)) * time.Microsecond
		return float64(d.Queue)/transfer.Seconds() >= busyTransfers || d.ReadBytes+d.WriteBytes >= busyBytes
	}
	io := beat.GetActivity().GetIo()
	return io == nil || io.Reads+io.Writes+io.Flushes >= busyTransfers || io.ReadBytes+io.WriteBytes >= busyBytes
}

// Straggles notes that a client on a host has dropped a server that keeps delaying its writes.
func (r *Registry) Straggles(server uint32, client string) {
	r.holdDown(server, client, true)
}
