package meta

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"pstorage/internal/catalog"
	"pstorage/internal/release"
	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

const (
	// refusalLasts is how long a refused program is reported. One that still runs calls again sooner.
	refusalLasts = 30 * time.Second
	// maxRefused bounds the refused programs that are reported.
	maxRefused = 1000
)

// program is a kind of program on a host.
type program struct{ kind, host string }

// oldSender returns the sender of a message if that is older than release.Oldest. Calls state no
// version, so this goes by the fields that the release always sets.
func oldSender(message any) (_ program, isOld bool) {
	const current = uint32(targetpb.Current)
	switch m := message.(type) {
	case *metapb.JoinMdsRequest:
		return program{daemons.MetadataServer, ""}, m.Level < release.OldestLevel
	case *metapb.PresentMdsRequest:
		return program{daemons.MetadataServer, m.HostName}, m.Level < release.OldestLevel
	case *metapb.FromServer:
		r := m.GetRegister()
		return program{daemons.ChunkServer, r.GetGeneration().GetHost()}, r != nil && !r.TriesClearing
	case *targetpb.SyncRequest:
		return program{daemons.Targets, cmp.Or(m.HostName, m.Host)}, m.Features < current
	case *hapb.FromNode:
		return program{daemons.Targets, m.Hello.GetName()}, m.Hello != nil && m.Hello.Features < current
	case *metapb.FromDaemon:
		return program{m.Hello.GetKind(), m.Hello.GetHost()}, m.Hello != nil && daemons.IsTooOld(m.Hello)
	case *metapb.OpenRequest:
		return program{"client", m.Client.GetHost()}, !m.KeepsPromise
	case *metapb.RenewRequest:
		return program{"client", m.Client.GetHost()}, slices.ContainsFunc(m.Held, isOldRenewal)
	case *metapb.GetChunksRequest: // a reader of a deleted snapshot would follow it into compacted data
		return program{"client", ""}, m.Info && !m.ChecksDeletion
	case *metapb.OpenSnapshotRequest: // a front end of 0.4 would ignore the host groups of a LUN
		return program{"client", ""}, len(m.Id) == 0 && !m.KnowsMasks
	}
	return program{}, false
}

func isOldRenewal(h *metapb.Held) bool {
	isTakeover := len(h.Unreconciled) > 0 && h.WriteCache == nil
	return h.Promise == nil && !isTakeover
}

func (s *Server) checkVersionUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := s.oldPrograms.check(ctx, req); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (s *Server) checkVersionStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return handler(srv, versionedStream{stream, &s.oldPrograms})
}

// versionedStream ends at the first message of a program that is too old.
type versionedStream struct {
	grpc.ServerStream
	old *oldPrograms
}

// RecvMsg receives the next message.
func (s versionedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.old.check(s.Context(), m)
}

// oldPrograms has the programs that were lately refused for their versions.
type oldPrograms struct {
	mu      sync.Mutex
	refused map[program]time.Time
}

// check refuses a message from a program that is too old.
func (o *oldPrograms) check(ctx context.Context, message any) error {
	sender, isOld := oldSender(message)
	if !isOld {
		return nil
	}
	if caller, known := grpcpeer.FromContext(ctx); known && sender.host == "" {
		sender.host = hostOf(caller.Addr)
	}
	o.note(program{fmt.Sprintf("%.40s", sender.kind), fmt.Sprintf("%.100s", sender.host)})
	return leader.Status(fmt.Errorf("the cluster refuses this program, because it is %w; "+
		"install the cluster's version on this host, and restart the program", release.ErrTooOld))
}

func (o *oldPrograms) note(p program) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refused == nil {
		o.refused = map[program]time.Time{}
	}
	if _, known := o.refused[p]; known || len(o.refused) < maxRefused {
		o.refused[p] = time.Now()
	}
}

// conditions is a health.Source.
func (o *oldPrograms) conditions(_ *fsm.View, add func(health.Condition)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.refused, func(_ program, at time.Time) bool { return time.Since(at) > refusalLasts })
	kinds := map[string][]string{}
	for p := range o.refused {
		kinds[p.host] = append(kinds[p.host], p.kind)
	}
	for host, all := range kinds {
		slices.Sort(all)
		add(health.Condition{Code: catalog.VersionTooOld, Kind: health.Host, Object: host,
			What: fmt.Sprintf("{runs|run} programs that are refused because they are older than version %s: %s", release.Oldest, strings.Join(all, ", "))})
	}
}
