package scrub

import (
	"cmp"
	"context"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/scrubpb"
)

// Outdated is the part of recovery that continues from outdated replicas.
type Outdated interface {
	ListOutdated(ctx context.Context, path string) (*scrubpb.OutdatedVolumes, error)
	RecoverOutdated(ctx context.Context, path string, force bool) error
}

// ListOutdated implements scrubpb.ScrubsServer.
func (s Service) ListOutdated(ctx context.Context, in *scrubpb.Selection) (*scrubpb.OutdatedVolumes, error) {
	if err := s.view(ctx, func(*fsm.View) error { return nil }); err != nil {
		return nil, err
	}
	out, err := s.Outdated.ListOutdated(ctx, in.Path)
	return out, s.Status(err)
}

// RecoverOutdated implements scrubpb.ScrubsServer.
func (s Service) RecoverOutdated(ctx context.Context, in *scrubpb.Selection) (*scrubpb.OutdatedVolumes, error) {
	if err := s.Outdated.RecoverOutdated(ctx, in.Path, in.Force); err != nil {
		return nil, s.Status(err)
	}
	s.Runs.leader.Report(events.Event{Code: "loss-acknowledged", Objects: []string{cmp.Or(strings.Trim(in.Path, "/"), "/")},
		What: "the older data of outdated replicas was chosen with recover-outdated"})
	return s.ListOutdated(ctx, in)
}
