package iscsi

import (
	"context"
	"slices"

	"pstorage/internal/claim"
)

// olderRecords is a scsi.Reservations that has the lists of initiator ports which front ends up to
// 0.5 kept with each volume.
type olderRecords interface {
	// TakePorts passes the ports that have used an open volume, and those that have used an earlier
	// disk of its LUN. It deletes the lists if convert succeeds.
	TakePorts(volume [16]byte, convert func(current, stale []string) error) error
}

// convertRecords turns those lists into claims.
func (s *Server) convertRecords(ctx context.Context, name string, c content) error {
	records, ok := s.cfg.Reservations.(olderRecords)
	if !ok {
		return nil
	}
	return records.TakePorts(c.volume, func(current, stale []string) error {
		for i, port := range slices.Concat(current, stale) {
			wanted := claim.Claim{Name: name, Client: port, Data: c.data(), Owner: claim.NewOwner()}
			if claim.IsRandomPort(port) {
				wanted.Client = claim.Initiator(port)
			}
			if i >= len(current) {
				wanted.Data = claim.Unknown
			}
			found, err := s.cfg.Claims.Find(ctx, wanted)
			if err == nil && found.Data == "" {
				_, err = s.cfg.Claims.Add(ctx, wanted)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
