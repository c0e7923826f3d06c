package meta

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/internal/lockfile"
	"pstorage/internal/retry"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/raftstore"
)

// readdressInterval is how often the servers are asked while their addresses change.
const readdressInterval = 100 * time.Millisecond

// ErrUnknownNumber: no metadata server of the cluster has the number.
var ErrUnknownNumber = errors.New("the cluster has no metadata server with this ID")

// ErrNoQuorum means that too few metadata servers respond.
var ErrNoQuorum = errors.New("too few of the other metadata servers respond")

// AddressOf returns the address at which other metadata servers reach the one in a folder.
func AddressOf(dir string) (string, error) {
	id, err := readIdentity(dir)
	if err != nil {
		return "", err
	}
	return id.Address, nil
}

// stopped calls do with the identity of the folder's server, and keeps a server from starting there
// meanwhile.
func stopped(dir string, do func(id *identity) error) error {
	id, err := readIdentity(dir)
	if err != nil {
		return err
	}
	if wasRemoved(dir) {
		return removedError(dir, id)
	}
	lock, err := lockfile.Take(filepath.Join(dir, lockFile))
	if err != nil {
		return err
	}
	defer lock.Release()
	return do(id)
}

// configured returns the servers of Raft's configuration, as a stopped server's folder has it.
func configured(dir string) (servers []raft.Server, err error) {
	store, err := raftstore.Open(filepath.Join(dir, raftFile))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snapshots, err := consensus.OpenSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	return consensus.ConfigurationIn(store, snapshots)
}

// Move gives the stopped metadata server in a folder another address, IP:PORT. The others must
// agree, or they would not find it: the leader commits the address. It refuses if it still hears
// from the server at the old address, since the folder is a copy then. An interrupted move can be
// repeated.
func Move(ctx context.Context, dir, address string, reach ...client.Option) error {
	return stopped(dir, func(id *identity) error {
		if id.Address == address {
			return nil
		}
		if err := errors.Join(checkFixed(address), usable(address)); err != nil {
			return err
		}
		others, err := othersOf(dir, id, reach)
		if err != nil {
			return err
		}
		if !others.none {
			if err := others.agree(ctx, id, address); err != nil {
				return fmt.Errorf("metadata server %d cannot move to %s: %w", id.Node, address, err)
			}
		}
		id.Address = address
		return writeIdentity(dir, id)
	})
}

// AwaitQuorum waits until enough other metadata servers respond to form a quorum without the
// stopped one in a directory. They need not have a leader yet.
func AwaitQuorum(ctx context.Context, dir string, reach ...client.Option) error {
	return stopped(dir, func(id *identity) error {
		others, err := othersOf(dir, id, reach)
		if err != nil || others.none {
			return err
		}
		for others.responding(ctx, id) < others.quorum {
			if retry.Sleep(ctx, readdressInterval) != nil {
				return ErrNoQuorum
			}
		}
		return nil
	})
}

// otherServers is what a stopped metadata server knows about the rest of its cluster.
type otherServers struct {
	none      bool
	quorum    int
	addresses []string // for clients; a server that has moved may have two
	reach     []client.Option
}

func othersOf(dir string, id *identity, reach []client.Option) (otherServers, error) {
	servers, err := configured(dir)
	if err != nil {
		return otherServers{}, err
	}
	if len(servers) == 1 && servers[0].ID == consensus.ServerID(id.Node) {
		return otherServers{none: true}, nil
	}
	addresses, voters := readPeers(dir), 0
	for _, s := range servers {
		if a, err := nextPort(string(s.Address)); err == nil && s.ID != consensus.ServerID(id.Node) && !slices.Contains(addresses, a) {
			addresses = append(addresses, a)
		}
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	prove, err := proveFrom(dir, id)
	return otherServers{quorum: voters/2 + 1, addresses: addresses, reach: slices.Concat([]client.Option{prove}, reach)}, err
}

// responding counts the voters that respond. One that knows a leader stands for a quorum, because
// the stored addresses of the rest may be out of date.
func (o otherServers) responding(ctx context.Context, id *identity) int {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	replies := make([]*metapb.MembersReply, len(o.addresses))
	var asking sync.WaitGroup
	for i, address := range o.addresses {
		asking.Go(func() { replies[i], _ = client.Ask(ctx, address, o.reach...) })
	}
	asking.Wait()
	count := 0
	for _, r := range replies {
		if !bytes.Equal(r.GetClusterId(), id.ClusterID[:]) {
			continue
		}
		if r.Leader != "" {
			return o.quorum
		}
		if !r.Nonvoter {
			count++
		}
	}
	return count
}

// agree asks the leader to commit a server's new address.
func (o otherServers) agree(ctx context.Context, id *identity, address string) error {
	clients, err := nextPort(address)
	if err != nil {
		return err
	}
	c, err := client.New(o.addresses, o.reach...)
	if err != nil {
		return err
	}
	defer c.Close()
	reply, err := c.PresentMds(ctx, &metapb.PresentMdsRequest{Id: id.Node, ClusterId: id.ClusterID[:],
		Address: address, ClientAddress: clients, Version: Version, Level: fsm.Level})
	switch {
	case err != nil:
		return err
	case reply.Removed:
		return fsm.ErrRemoved
	case reply.Address != address:
		return fmt.Errorf("the metadata leader has kept the address %s", reply.Address)
	}
	return nil
}

// usable fails if this machine cannot listen at an address and the port after it.
func usable(address string) error {
	next, err := nextPort(address)
	if err != nil {
		return err
	}
	for _, a := range []string{address, next} {
		l, err := net.Listen("tcp", a)
		if err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// Relocation is the old and the new address of a metadata server.
type Relocation = consensus.Relocation

// Readdress tells the stopped metadata server in a folder the new addresses of metadata servers,
// its own included, by number as IP:PORT. It is for when so many servers move at once that the rest
// has no majority to agree to it. Each of them has to be told. It returns all servers, also those
// that stay.
func Readdress(dir string, to map[uint64]string) (all map[uint64]Relocation, err error) {
	err = stopped(dir, func(id *identity) error {
		servers, err := configured(dir)
		if err != nil {
			return err
		}
		routes := map[raft.ServerID]Relocation{}
		all = map[uint64]Relocation{}
		for _, s := range servers {
			n, at := fsm.MemberNumber(string(s.ID)), string(s.Address)
			all[n] = Relocation{From: at, To: cmp.Or(to[n], at)}
			if all[n].To != at {
				routes[s.ID] = all[n]
			}
		}
		if err := possible(all, to); err != nil {
			return err
		}
		if err := consensus.SaveRoutes(dir, routes); err != nil {
			return err
		}
		id.Address = all[id.Node].To
		return writeIdentity(dir, id)
	})
	return all, err
}

// possible refuses unknown servers, and two servers at one address.
func possible(all map[uint64]Relocation, to map[uint64]string) error {
	for n, address := range to {
		if _, there := all[n]; !there {
			return fmt.Errorf("%d: %w", n, ErrUnknownNumber)
		}
		if err := checkFixed(address); err != nil {
			return err
		}
	}
	taken := map[string]uint64{}
	for n, at := range all {
		if other := taken[at.To]; other != 0 {
			return fmt.Errorf("metadata servers %d and %d would both use %s: %w", min(n, other), max(n, other), at.To, fsm.ErrInvalid)
		}
		taken[at.To] = n
	}
	return nil
}
