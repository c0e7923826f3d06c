package cs

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestTheSpeedOfTheDiskSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	start := func() *Server {
		s := &Server{cfg: Config{Dir: dir}, log: slog.New(slog.DiscardHandler)}
		s.meters.loadSpeed(dir)
		return s
	}
	s := start()
	if got := s.diskService(); got != 0 {
		t.Errorf("a new server reports %v", got)
	}
	s.meters.disk.Speed.Resume(8 * time.Millisecond)
	s.diskService()
	s.wg.Wait()
	if got := start().diskService(); got != 8*time.Millisecond {
		t.Errorf("after a restart: %v", got)
	}
	if err := os.WriteFile(filepath.Join(dir, speedName), []byte("-8ms"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := start().diskService(); got != 0 {
		t.Errorf("with an invalid file: %v", got)
	}
}
