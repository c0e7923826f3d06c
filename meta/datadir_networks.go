package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/smallfile"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// networksKept is the file with the cluster's networks: a metadata server has to know them before
// it listens, and so before it has a state. Part of the format.
type networksKept struct {
	networks.Texts
	Applied uint64 `json:"applied"` // the entry of the log that they follow from
	// Given: they come from an administrator, for a new cluster or one that has moved. The first
	// server that leads sets them.
	Given bool `json:"given,omitempty"`
}

func readNetworks(dir string) (k networksKept, err error) {
	data, err := smallfile.Read(filepath.Join(dir, networksFile), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return k, err
	}
	if err := json.Unmarshal(data, &k); err != nil {
		return networksKept{}, fmt.Errorf("%s: %w (configure-mds --net-back rewrites it)", filepath.Join(dir, networksFile), err)
	}
	return k, nil
}

func (k networksKept) save(dir string) error {
	data, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return writeWhole(dir, networksFile, data)
}

// NetworksOf returns the cluster's networks, as far as the folder of a metadata server knows.
func NetworksOf(dir string) (networks.Texts, error) {
	k, err := readNetworks(dir)
	return k.Texts, err
}

// GiveNetworks gives the stopped metadata server in a folder the cluster's networks. It listens
// there when it is started, and sets them for all once it leads.
func GiveNetworks(dir string, t networks.Texts) error {
	return stopped(dir, func(*identity) error { return give(dir, t) })
}

func give(dir string, t networks.Texts) error {
	if _, err := t.Parse(); err != nil {
		return err
	}
	k, _ := readNetworks(dir) // one that cannot be read is replaced
	k.Texts, k.Given = t, true
	return k.save(dir)
}

// textsOf returns the parameters for networks.
func textsOf(v *fsm.View) networks.Texts {
	set := v.Config()
	return networks.Texts{Back: set[config.Back], Front: set[config.Front]}
}

// setConfig sets parameters. It refuses a back network in which this server's host has no address:
// no metadata server could start there again, and nobody correct the mistake.
func setConfig(l *leader.Leader, ctx context.Context, in *metapb.SetConfigRequest) (*metapb.SetConfigReply, error) {
	back, err := networks.ParseBack(in.Set[config.Back]) // what it does not understand is refused below
	if err == nil && back.IsSet() {
		host, err := networks.Here()
		if err == nil {
			_, err = host.Choose(back)
		}
		if errors.Is(err, networks.ErrNone) {
			return nil, status.Errorf(codes.FailedPrecondition, "the metadata leader would be unable to restart with this network: %v", err)
		}
	}
	return l.SetConfig(ctx, in)
}

// setNetworks sets the networks that this server was given, before it begins to lead.
func (t *term) setNetworks(ctx context.Context) error {
	have := t.networks.Load()
	if !have.Given {
		return nil
	}
	set := map[string]string{config.Back: have.Back, config.Front: have.Front}
	if _, err := t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetConfig{SetConfig: &fsmpb.SetConfig{Set: set}}}); err != nil {
		return err
	}
	return t.storeNetworks()
}

// keepNetworks is storeNetworks, but does not give up what this server was given before somebody
// leads. A server that was just elected has not committed that yet.
func (s *Server) keepNetworks() error {
	if s.networks.Load().Given && !s.Leading() && (s.node.Leads() || s.leaderAddress() == "") {
		return nil
	}
	return s.storeNetworks()
}

// storeNetworks makes the folder's file follow the state. It does not go back to an older state, as
// the state machine has while it is rebuilt from the log.
func (s *Server) storeNetworks() error {
	have, next := s.networks.Load(), networksKept{}
	if err := s.View(func(v *fsm.View) error { next.Texts, next.Applied = textsOf(v), v.Applied(); return nil }); err != nil {
		return err
	}
	if next.Applied < have.Applied || next.Texts == have.Texts && !have.Given {
		return nil
	}
	if err := next.save(s.config.Dir); err != nil {
		return err
	}
	s.networks.Store(&next)
	return nil
}

// networksNow returns the cluster's networks. Of the state, only that of a leader is complete.
func (s *Server) networksNow(v *fsm.View) networks.Texts {
	if s.Leading() {
		return textsOf(v)
	}
	return s.networks.Load().Texts
}
