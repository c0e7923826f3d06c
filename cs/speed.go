package cs

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"pstorage/internal/smallfile"
)

const (
	// speedName is the file in the server's directory that holds the service time of its disk. Without
	// it, a slow disk would count as average after each restart, and rebalancing would fill it.
	speedName = "speed"
	// speedChange is the fraction by which the service time must change before it is saved again.
	speedChange = 0.1
)

// savedSpeed tracks the file speedName. Only the goroutine that sends heartbeats uses it, except
// for saving.
type savedSpeed struct {
	service time.Duration
	saving  atomic.Bool
}

// diskService returns the service time of the server's disk, or 0 if it is not known yet. It saves
// a changed value in the background, because a heartbeat must not wait for the disk.
func (s *Server) diskService() time.Duration {
	saved, service := &s.meters.saved, s.meters.disk.Speed.Service()
	if (service-saved.service).Abs() <= time.Duration(speedChange*float64(saved.service)) || !saved.saving.CompareAndSwap(false, true) {
		return service
	}
	saved.service = service
	s.wg.Go(func() {
		defer saved.saving.Store(false)
		if err := smallfile.Replace(filepath.Join(s.cfg.Dir, speedName), []byte(service.String()+"\n"), 0o644); err != nil {
			s.log.Warn("cannot save the speed of the disk", "error", err)
		}
	})
	return service
}

// loadSpeed continues from the saved service time. If the file is missing or invalid, the disk is
// measured again.
func (m *meters) loadSpeed(dir string) {
	text, err := smallfile.ReadText(filepath.Join(dir, speedName), 64)
	if err != nil {
		return
	}
	if service, err := time.ParseDuration(strings.TrimSpace(text)); err == nil && service > 0 && service < time.Minute {
		m.saved.service = service
		m.disk.Speed.Resume(service)
	}
}
