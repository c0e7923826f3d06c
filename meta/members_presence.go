package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"pstorage/internal/release"
	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
)

// presentTimeout is how long the leader may take to answer.
const presentTimeout = 2 * time.Second

func isRemoved(err error) bool { return errors.Is(err, fsm.ErrRemoved) }

// presence reports this server to the leader once a second, while another server leads. By this a
// new server becomes part of Raft, the leader learns each server's load, and a removed server
// learns that it was removed.
func (s *Server) presence(ctx context.Context) {
	defer close(s.absent)
	var c *client.Client
	var known []string
	defer func() { closeClient(c) }()
	for started := time.Now(); ; {
		if now := s.others(); !slices.Equal(now, known) || c == nil {
			closeClient(c)
			known = now
			c, _ = client.New(append(slices.Clone(known), s.ClientAddr()), s.reach()...)
			if err := writePeers(s.config.Dir, known); err != nil {
				s.log.Warn("cannot store the addresses of the other metadata servers", "error", err)
			}
		}
		if err := s.node.Machine.Broken(); err != nil {
			s.breakDown(fmt.Errorf("metadata server %d: %w", s.identity.Node, err))
		}
		if err := s.routes.Prune(s.node.Servers()); err != nil {
			s.log.Warn("cannot store the new addresses of moved metadata servers", "error", err)
		}
		s.noteNetworks()
		if err := s.prover.Remember(); err != nil {
			s.log.Warn("cannot store the commit position", "error", err)
		}
		s.disk.Store(keepSpare(s.config.Dir, diskSpace(s.config.Dir)))
		if c != nil && !s.Leading() {
			s.present(ctx, c)
		}
		select {
		case <-ctx.Done():
			s.noteNetworks() // the next start goes by them
			return
		case <-s.failed:
			return
		case <-time.After(s.presencePause(started)):
		}
	}
}

func (s *Server) noteNetworks() {
	if err := s.keepNetworks(); err != nil {
		s.log.Warn("cannot store the cluster's networks", "error", err)
	}
}

func (s *Server) presencePause(started time.Time) time.Duration {
	if s.node.Votes() || time.Since(started) > joiningPeriod {
		return presentInterval
	}
	return joiningInterval
}

// reach returns the options with which this server calls others: it proves its identity.
func (s *Server) reach() []client.Option {
	return slices.Concat([]client.Option{s.protection.prove()}, s.config.Reach)
}

func closeClient(c *client.Client) {
	if c != nil {
		_ = c.Close()
	}
}

func (s *Server) present(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, presentTimeout)
	defer cancel()
	in := &metapb.PresentMdsRequest{
		Id: s.identity.Node, ClusterId: s.identity.ClusterID[:], Address: s.config.Address,
		ClientAddress: s.ClientAddr(), Version: s.config.Version, Level: s.level(),
		Applied: s.node.AppliedIndex(), Load: s.load.Measure(), Protection: s.protection.proves(), Node: s.machine(),
		UnheardMs: uint32(min(s.silence(), time.Hour).Milliseconds()), Receivers: s.receivers(), Disk: s.disk.Load(),
		Standby: s.identity.Standby, Host: s.config.Host, HostName: s.config.HostName, Padding: reportPadding,
		NowUnixMs: time.Now().UnixMilli(), Stranded: uint32(s.stranded.count(s.leaderAddress())),
	}
	s.key.offer(in)
	reply, err := c.PresentMds(position.Report(ctx, s.prover.Claim), in)
	switch {
	case errors.Is(err, release.ErrTooOld): // if this server were elected, it would cut off the whole cluster
		s.breakDown(errors.New(status.Convert(err).Message()))
	case err != nil:
		s.log.Debug("leader is not responding", "error", err)
	case reply.Removed:
		s.breakDown(errors.Join(s.removedError(), markRemoved(s.config.Dir)))
	default:
		if err := s.key.takeReply(reply, s.keyMark()); err != nil {
			s.log.Warn("cannot store the cluster key", "error", err)
		}
	}
}

func (s *Server) removedError() error { return removedError(s.config.Dir, s.identity) }

func removedError(dir string, id *identity) error {
	return fmt.Errorf("metadata server %d of cluster %s: %w; the contents of %s are obsolete (join or make-mds creates a new server in an empty directory)",
		id.Node, id.Cluster, fsm.ErrRemoved, dir)
}

// others returns the client addresses of the other members, from the state. Before there is one, it
// takes those stored in the last run, and those of Raft's configuration, which may be newer.
func (s *Server) others() (out []string) {
	_ = s.node.Machine.View(func(v *fsm.View) error {
		for _, m := range v.MetadataServers() {
			if m.Id == string(s.node.ID) || m.ClientAddress == "" {
				continue
			}
			address := m.ClientAddress
			if moved := s.routes.Of(raft.ServerID(m.Id), m.Address); moved != m.Address {
				address, _ = nextPort(moved)
			}
			out = append(out, address)
		}
		return nil
	})
	if len(out) > 0 {
		return out
	}
	out = readPeers(s.config.Dir)
	for _, r := range s.node.Servers() {
		if a, err := nextPort(s.routes.Of(r.ID, string(r.Address))); err == nil && r.ID != s.node.ID && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// maxPeers bounds the list that is read.
const maxPeers = 64

// readPeers returns the stored addresses, none if there is no list.
func readPeers(dir string) (out []string) {
	data, err := smallfile.Read(filepath.Join(dir, peersFile), smallfile.DefaultLimit)
	if err != nil || json.Unmarshal(data, &out) != nil || len(out) > maxPeers {
		return nil
	}
	return out
}

// writePeers stores the addresses for the next start. A server that was removed while it was down
// can then ask another one, and learns that.
func writePeers(dir string, addresses []string) error {
	if len(addresses) == 0 || slices.Equal(addresses, readPeers(dir)) {
		return nil
	}
	data, err := json.Marshal(addresses)
	if err != nil {
		return err
	}
	return writeWhole(dir, peersFile, data)
}

// markRemoved notes that the server was removed, so that the next start need not ask.
func markRemoved(dir string) error { return writeWhole(dir, removedFile, nil) }

func wasRemoved(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, removedFile))
	return err == nil
}
