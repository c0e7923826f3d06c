package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/internal/smallfile"
	"pstorage/meta"
	"pstorage/meta/client"
)

const (
	// wantedServers is the number of metadata servers that vote.
	wantedServers = 3
	// maxStandbys is the number of further storage hosts that get a server, so that removing a host
	// needs no command on another.
	maxStandbys = 2
	// stagingSuffix marks the directory in which a server is built. No daemon runs there, so a
	// repeated command can delete what a killed one has left.
	stagingSuffix = ".new"
	// catchUpTimeout is how long a new server may take to show progress with the leader's log.
	catchUpTimeout = time.Minute
	// voteTimeout is how long a server that has the log waits for a concurrent join.
	voteTimeout = 10 * time.Second
)

// metadataServer is this host's metadata server, which may not exist yet. It is built in a staging
// directory, recorded in services.list, and then renamed.
type metadataServer struct {
	env     *cmdutil.Env
	service host.Service // zero: none is recorded
	address string       // empty for a recorded server: its data is missing
}

func findMetadataServer(env *cmdutil.Env) (*metadataServer, error) {
	all, err := host.ReadServices(env.Layout())
	m := &metadataServer{env: env}
	for _, s := range all {
		address, _ := meta.AddressOf(s.Dir)
		if address == "" {
			address, _ = meta.AddressOf(s.Dir + stagingSuffix)
		}
		if s.Kind == "mds" && (address != "" || m.address == "") {
			m.service, m.address = s, address
		}
	}
	return m, err
}

func (m *metadataServer) exists() bool { return m.service.Dir != "" }

func (m *metadataServer) complete() bool { return m.exists() && host.ClusterName(m.service.Dir) != "" }

func (m *metadataServer) isIn(members []views.MDS) bool {
	return slices.ContainsFunc(members, func(s views.MDS) bool { return s.ID == m.service.ID })
}

func (m *metadataServer) errMissing() error {
	return admin.Errorf(admin.Refused, "the data of metadata server %d is missing from %s; check that its disk is mounted, or remove "+
		"the server with rm-mds and run join", m.service.ID, m.service.Dir)
}

func (m *metadataServer) daemon() daemon {
	return daemon{env: m.env, unit: systemd.MetadataServer, command: "mdsd", setting: "MDSD_ARGS", dir: m.service.Dir}
}

func (m *metadataServer) checkPorts() error {
	if m.daemon().running() {
		return nil
	}
	return checkServerPorts(m.address)
}

// create creates the server in dir, unless one is recorded. fill builds it, and returns its ID.
func (m *metadataServer) create(dir string, fill func(staging string) (uint64, error)) error {
	if m.exists() {
		return m.finish()
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		return admin.Errorf(admin.Exists, "%s is not empty; move it away, or choose another directory with --metadata", dir)
	}
	staging := dir + stagingSuffix
	if err := errors.Join(os.RemoveAll(staging), os.MkdirAll(filepath.Dir(dir), 0o755)); err != nil {
		return err
	}
	id, err := fill(staging)
	if err != nil {
		return errors.Join(err, os.RemoveAll(staging))
	}
	if err := smallfile.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	m.service = host.Service{Kind: "mds", ID: id, Dir: dir}
	if m.address, err = meta.AddressOf(staging); err != nil {
		return err
	}
	if err := host.RecordService(m.env.Layout(), m.service); err != nil {
		return err
	}
	return m.finish()
}

// finish moves a recorded server from its staging directory into place.
func (m *metadataServer) finish() error {
	if err := host.ListBootstrap(m.env, []string{m.address}); err != nil || m.complete() {
		return err
	}
	dir := m.service.Dir
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(dir+stagingSuffix, dir); err != nil {
		return err
	}
	return smallfile.SyncDir(filepath.Dir(dir))
}

// join adds a server to the cluster, unless that has limit servers.
func (m *metadataServer) join(ctx context.Context, dir, address string, limit int) (superfluous bool, err error) {
	members, err := m.env.Admin().MetadataServers(ctx)
	if err != nil {
		return false, err
	}
	if id, err := meta.IdentityOf(dir); err == nil && !m.exists() && m.wasRemoved(ctx, id) { // from before a reinstallation
		m.service = host.Service{Kind: "mds", ID: id.Server, Dir: dir}
	}
	if m.exists() && !m.isIn(members) {
		if err := m.setAside(ctx); err != nil {
			return false, err
		}
	}
	if !m.exists() && limit == wantedServers && voters(members) >= limit { // an older leader ignores the limit
		return true, nil
	}
	err = m.create(dir, func(staging string) (uint64, error) { return m.register(ctx, staging, address, limit) })
	if status.Code(err) == codes.ResourceExhausted { // a leader with a full disk also says so
		if members, _ := m.env.Admin().MetadataServers(ctx); len(members) >= limit {
			return true, nil
		}
	}
	if status.Code(err) == codes.AlreadyExists {
		return false, admin.Errorf(admin.Exists, "another metadata server has the address %s; if it is lost, remove it with rm-mds", address)
	}
	return false, m.env.Admin().Explain("cluster "+m.env.Cluster, err)
}

func (m *metadataServer) wasRemoved(ctx context.Context, id meta.Identity) bool {
	status, err := m.env.Admin().Status(ctx, 0)
	cluster, _ := uuid.Parse(status.ClusterID)
	return err == nil && cluster == id.ClusterID && !slices.ContainsFunc(status.MDS, func(s views.MDS) bool { return s.ID == id.Server })
}

func (m *metadataServer) register(ctx context.Context, dir, address string, limit int) (uint64, error) {
	here, err := m.env.Admin().Networks(ctx, m.env.Timeout)
	if err != nil {
		return 0, err
	}
	if err := here.CheckBack(address); err != nil {
		return 0, err
	}
	servers, err := m.env.Admin().Addresses()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, m.env.Timeout)
	defer cancel()
	return meta.Join(ctx, dir, meta.JoinOptions{Cluster: m.env.Cluster, Address: address, Networks: here.Texts, MDS: servers,
		Reach: []client.Option{client.WithNode(m.env.Layout())}, MaxMembers: uint32(limit), Standby: true})
}

// setAside retires the directory of a server that was removed from the cluster.
func (m *metadataServer) setAside(ctx context.Context) error {
	if err := m.daemon().stop(ctx); err != nil {
		return err
	}
	old := m.service.Dir + provision.SetAsideSuffix(m.service.ID)
	switch err := os.Rename(m.service.Dir, old); {
	case err == nil:
		m.env.Warn([]string{fmt.Sprintf("metadata server %d was removed from the cluster; you can delete its data in %s", m.service.ID, old)})
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	_, err := host.ForgetService(m.env.Layout(), m.service.Dir)
	m.service, m.address = host.Service{}, ""
	return err
}

// start starts the server, and waits until it is of use to the cluster.
func (m *metadataServer) start(ctx context.Context, progress plan.Progress) error {
	if err := m.finish(); err != nil {
		return err
	}
	if err := m.daemon().start(ctx, progress); err != nil {
		return err
	}
	if err := m.awaitLog(ctx, progress); err != nil {
		return err
	}
	return m.awaitCluster(ctx)
}

// awaitLog waits until the server follows the leader's log. That proves that the other hosts can
// connect to this one.
func (m *metadataServer) awaitLog(ctx context.Context, progress plan.Progress) error {
	var behind uint64
	following, err := plan.AwaitWithin(ctx, catchUpTimeout, func() (bool, error) {
		members, err := m.env.Admin().MetadataServers(ctx)
		i := slices.IndexFunc(members, func(s views.MDS) bool { return s.ID == m.service.ID })
		if i < 0 || members[i].Load == nil { // it has not reported yet
			return false, err
		}
		advanced := members[i].Behind == 0 || members[i].Behind < behind
		if behind = members[i].Behind; !advanced {
			progress("copying the metadata")
		}
		return advanced, nil
	})
	if err == nil && !following {
		return admin.Errorf(admin.Unavailable, "the server has received nothing from the leader for %v; allow connections from the "+
			"other hosts to %s and the next port", catchUpTimeout, m.address)
	}
	return err
}

// awaitCluster waits until a new cluster has its certificate authority, or until three servers have
// their votes. The summary reports votes that are still missing.
func (m *metadataServer) awaitCluster(ctx context.Context) error {
	_, err := plan.AwaitWithin(ctx, voteTimeout, func() (bool, error) {
		nodes, err := m.env.Admin().Nodes(ctx)
		if err != nil || len(nodes.Nodes) == 0 {
			return false, err
		}
		members, err := m.env.Admin().MetadataServers(ctx)
		return len(members) < wantedServers || voters(members) >= wantedServers, err
	})
	return err
}

// voters counts the metadata servers that have a vote.
func voters(members []views.MDS) (n int) {
	for _, s := range members {
		if !s.Nonvoter {
			n++
		}
	}
	return n
}
