package meta

import (
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/internal/diskprobe"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/raft/raftstore"
)

// monitorDisk starts probing the server's disk. Writes to the log reveal neither a failure in an
// idle cluster nor that the log was deleted. Simulations, which bring their own transport, are
// spared the real syncs.
func (s *Server) monitorDisk() (err error) {
	if s.config.Transport != nil {
		return nil
	}
	s.probe, err = diskprobe.Start([]string{filepath.Join(s.config.Dir, raftFile)}, func(fault error) {
		if fault != nil {
			s.diskFailed(s.node, fault)
		}
	})
	return err
}

// diskFailed stops the server, so that the others take over. A cluster's only server waits for a
// disk that hangs.
func (s *Server) diskFailed(n *consensus.Node, err error) {
	err = fmt.Errorf("metadata server %d in %s: %w", s.identity.Node, s.config.Dir, err)
	hangs := errors.Is(err, raftstore.ErrHangs) || errors.Is(err, diskprobe.ErrHangs)
	if hangs && n.Alone() {
		s.log.Error("disk is slow", "error", err)
		return
	}
	n.Transport.Shut()
	s.fail(err)
}
