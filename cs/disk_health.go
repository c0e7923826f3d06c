package cs

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"pstorage/cs/store"
	"pstorage/internal/diskprobe"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// diskHealth keeps a server detached while its disk or its journal's disk does not work. The leader
// would otherwise count its replicas as healthy, and never rebuild them.
type diskHealth struct {
	store   *store.Store       // nil with a test's engine
	monitor *diskprobe.Monitor // nil unless the store is on a real disk

	mu     sync.Mutex
	probed error              // the monitor's current fault
	detach context.CancelFunc // ends the latest attachment
}

// fault returns why the server must not attach, or nil.
func (h *diskHealth) fault() error {
	h.mu.Lock()
	probed := h.probed
	h.mu.Unlock()
	if probed == nil && h.store != nil {
		return h.store.StateError()
	}
	return probed
}

// guard returns the current fault, and arranges for a later one to call detach.
func (h *diskHealth) guard(detach context.CancelFunc) error {
	h.mu.Lock()
	h.detach = detach
	h.mu.Unlock()
	return h.fault()
}

func (h *diskHealth) set(fault error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probed = fault
	if fault != nil && h.detach != nil {
		h.detach()
	}
}

// suspect requests a probe if an error came from a file.
func (h *diskHealth) suspect(err error) {
	if h.monitor != nil && errors.As(err, new(*fs.PathError)) {
		h.monitor.ProbeNow()
	}
}

func (h *diskHealth) close() {
	if h.monitor != nil {
		h.monitor.Close()
	}
}

// monitorDisks starts probing the store's disks, if they are real ones.
func (s *Server) monitorDisks() (err error) {
	if s.health.store != nil && s.cfg.Disk == nil {
		s.health.monitor, err = diskprobe.Start(s.health.store.DiskPaths(), s.onDiskFault)
	}
	return err
}

// onDiskFault handles a change reported by the monitor. Connected clients may continue to read from
// a failed disk, which can hold the last replica of a chunk.
func (s *Server) onDiskFault(fault error) {
	s.health.set(fault)
	if fault == nil {
		s.log.Info("disk is working again")
		return
	}
	s.log.Error("disk failed; the chunk server is out of service until the disk works again", "error", fault)
	s.count.diskErrors.Add(1)
	s.refuseIfVanished(fault)
}

// refuseIfVanished stops serving, because writes to deleted files would succeed and be lost.
func (s *Server) refuseIfVanished(fault error) {
	if errors.Is(fault, diskprobe.ErrVanished) {
		s.data.Admit(false)
	}
}

// reportDiskFaults notifies the leader of why the server is detached, until ctx ends. A leader that
// gets no report rebuilds the replicas after the usual timeout, so errors are ignored.
func (s *Server) reportDiskFaults(ctx context.Context) {
	retry.Every(ctx.Done(), heartbeatInterval, nil, func() {
		fault := s.health.fault()
		if fault == nil {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
		defer cancel()
		_, _ = s.meta.Starting(ctx, &metapb.StartingRequest{Id: s.id.Server, ClusterId: s.id.ClusterID[:],
			DiskFault: &metapb.DiskFault{Reason: fault.Error(), Hangs: errors.Is(fault, diskprobe.ErrHangs)}})
	})
}
