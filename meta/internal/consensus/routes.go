package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"pstorage/internal/smallfile"
)

// Relocation is the present address of a metadata server that Raft's configuration still has at
// another one.
type Relocation struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Routes are the new addresses of metadata servers, by number, as an administrator has given them
// (meta.Readdress). They are a file in the directory until Raft's configuration has the new
// addresses: to commit these, the servers have to reach each other first.
type Routes struct {
	dir string
	mu  sync.Mutex
	to  map[raft.ServerID]Relocation
}

// LoadRoutes reads the routes of a directory. A missing file means that there are none.
func LoadRoutes(dir string) (*Routes, error) {
	r := &Routes{dir: dir, to: map[raft.ServerID]Relocation{}}
	data, err := smallfile.Read(filepath.Join(dir, RoutesFile), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &r.to)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w (configure-mds rewrites it)", filepath.Join(dir, RoutesFile), err)
	}
	return r, nil
}

// SaveRoutes replaces the routes in the directory of a stopped server.
func SaveRoutes(dir string, to map[raft.ServerID]Relocation) error {
	return (&Routes{dir: dir, to: to}).save()
}

func (r *Routes) save() error {
	if len(r.to) == 0 {
		err := os.Remove(filepath.Join(r.dir, RoutesFile))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	data, err := json.Marshal(r.to)
	if err != nil {
		return err
	}
	return smallfile.Replace(filepath.Join(r.dir, RoutesFile), append(data, '\n'), 0o600)
}

// Of returns the present address of a server that Raft's configuration has at another one.
func (r *Routes) Of(id raft.ServerID, at string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if to, moved := r.to[id]; moved && to.From == at {
		return to.To
	}
	return at
}

// Prune removes servers that Raft's configuration has at their new address, or does not have any
// more.
func (r *Routes) Prune(servers []raft.Server) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.to) == 0 || len(servers) == 0 {
		return nil
	}
	at := map[raft.ServerID]string{}
	for _, s := range servers {
		at[s.ID] = string(s.Address)
	}
	before := len(r.to)
	maps.DeleteFunc(r.to, func(id raft.ServerID, to Relocation) bool { return at[id] != to.From })
	if len(r.to) == before {
		return nil
	}
	return r.save()
}

// Wrap returns a transport that follows the routes.
func (r *Routes) Wrap(t raft.Transport) raft.Transport { return &rerouted{t, r} }

// rerouted is a transport that reaches servers at their new addresses.
type rerouted struct {
	raft.Transport
	routes *Routes
}

func (t *rerouted) at(id raft.ServerID, at raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(t.routes.Of(id, string(at)))
}

// AppendEntries is the transport's.
func (t *rerouted) AppendEntries(id raft.ServerID, at raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	return t.Transport.AppendEntries(id, t.at(id, at), in, out)
}

// RequestVote is the transport's.
func (t *rerouted) RequestVote(id raft.ServerID, at raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	return t.Transport.RequestVote(id, t.at(id, at), in, out)
}

// RequestPreVote is the transport's.
func (t *rerouted) RequestPreVote(id raft.ServerID, at raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	inner, ok := t.Transport.(raft.WithPreVote)
	if !ok {
		return errors.ErrUnsupported
	}
	return inner.RequestPreVote(id, t.at(id, at), in, out)
}

// InstallSnapshot is the transport's.
func (t *rerouted) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, in *raft.InstallSnapshotRequest,
	out *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.Transport.InstallSnapshot(id, t.at(id, at), in, out, data)
}

// TimeoutNow is the transport's.
func (t *rerouted) TimeoutNow(id raft.ServerID, at raft.ServerAddress, in *raft.TimeoutNowRequest, out *raft.TimeoutNowResponse) error {
	return t.Transport.TimeoutNow(id, t.at(id, at), in, out)
}

// Close is the transport's.
func (t *rerouted) Close() error {
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
