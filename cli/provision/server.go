package provision

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/internal/lockfile"
)

// startTimeout bounds the wait for a chunk server to become active.
const startTimeout = 2 * time.Minute

// server is the chunk server in a directory, which may not exist yet.
type server struct {
	env *cmdutil.Env
	dir string
	o   Options
}

// ServerSteps returns the missing steps that create and start the chunk server in a directory.
func ServerSteps(ctx context.Context, env *cmdutil.Env, dir string, o Options) (steps plan.Plan, err error) {
	if err := o.complete(env); err != nil {
		return nil, err
	}
	s := server{env, dir, o}
	id, err := cs.LoadIdentity(dir)
	switch {
	case err != nil && !errors.Is(err, cs.ErrNoIdentity):
		return nil, Explain(err)
	case err == nil && id.Cluster != env.Cluster:
		return nil, Refusef("%s contains chunk server %d of cluster %s", dir, id.Server, id.Cluster)
	case err != nil:
		if err := o.checkJournal(ctx, env); err != nil {
			return nil, err
		}
	}
	services, err := host.ReadServices(env.Layout())
	if !slices.Contains(services, s.service(id)) {
		title := "create a chunk server in " + dir
		if id.Server != 0 || slices.Contains(o.resumed, dir) {
			title = "resume the chunk server in " + dir
		} else if o.Journal != "" {
			title += fmt.Sprintf(", with a journal of %d MiB below %s", o.JournalSize, o.Journal)
		}
		steps = append(steps, plan.Step{Title: title, Run: s.create})
	}
	switch running := Running(dir); {
	case !running && Managed(ctx, env):
		steps = append(steps, plan.Step{Title: "start the chunk server in " + dir, Run: s.start})
	case running && s.isStarting(ctx, id):
		steps = append(steps, AwaitStep(env, dir))
	}
	return steps, err
}

// isStarting reports whether the cluster has yet to admit a server whose daemon runs.
func (s server) isStarting(ctx context.Context, id cs.Identity) bool {
	status, err := Glance(ctx, s.env)
	return err == nil && slices.ContainsFunc(status.CS, func(c views.CS) bool { return c.ID == id.Server && isDown(c) })
}

func isDown(c views.CS) bool { return c.Status == "inactive" || c.Status == "offline" }

// AwaitStep returns the step that waits until the chunk server in a directory is active.
func AwaitStep(env *cmdutil.Env, dir string) plan.Step {
	return plan.Step{Title: "wait for the chunk server in " + dir, Run: func(ctx context.Context, progress plan.Progress) error {
		return AwaitActive(ctx, env, dir, progress)
	}}
}

// Running reports whether the daemon of the server in a directory runs.
func Running(dir string) bool {
	_, held := lockfile.Held(filepath.Join(dir, host.LockName))
	return held
}

func (s server) service(id cs.Identity) host.Service {
	return host.Service{Kind: "cs", ID: uint64(id.Server), Dir: s.dir}
}

// create also records a server that exists: on a disk from another host, or after a crash.
func (s server) create(ctx context.Context, progress plan.Progress) error {
	id, err := cs.LoadIdentity(s.dir)
	if errors.Is(err, cs.ErrNoIdentity) {
		if err := s.dropOrphans(ctx, progress); err != nil {
			return err
		}
		args := []string{"make-cs", "-r", s.dir, "-t", s.o.Tier}
		if s.o.Journal != "" {
			// A directory that exists may hold acknowledged writes, so each attempt takes a new one.
			journal := filepath.Join(s.o.Journal, fmt.Sprintf("%s-journal-%.8s", s.env.Cluster, uuid.NewString()))
			progress("its write journal is in %s", journal)
			args = append(args, "-j", journal, "-s", fmt.Sprint(s.o.JournalSize))
		}
		return Execute(ctx, s.env, progress, args...)
	}
	if err != nil {
		return err
	}
	if _, err := s.state(ctx); err != nil {
		return err
	}
	if err := s.attachJournal(ctx, progress); err != nil {
		return err
	}
	return host.RecordService(s.env.Layout(), s.service(id))
}

// state returns the server as the cluster sees it. It fails if the server can never serve.
func (s server) state(ctx context.Context) (views.CS, error) {
	id, err := cs.LoadIdentity(s.dir)
	if err != nil {
		return views.CS{}, err
	}
	status, err := s.env.Admin().Status(ctx, 0)
	if err != nil {
		return views.CS{}, err
	}
	i := slices.IndexFunc(status.CS, func(c views.CS) bool { return c.ID == id.Server })
	if !InCluster(status, id) { // its ID may belong to a healthy disk of this cluster
		return views.CS{}, Refusef("%s contains a chunk server of another cluster that is also named %s; use an empty directory", s.dir, id.Cluster)
	}
	if i < 0 {
		return views.CS{}, Refusef("%s contains chunk server %d, which the recovered metadata lacks; keep the directory, which may have the "+
			"only replicas of some data, start the server with csd, and repeat mds-recover", s.dir, id.Server)
	}
	if status.CS[i].Status == "dropped" {
		return views.CS{}, Refusef(`%[1]s contains chunk server %[2]d, which was dropped; delete that directory, `+
			`or run "pstorage disk remove %[2]d"`, s.dir, id.Server)
	}
	return status.CS[i], nil
}

func (s server) start(ctx context.Context, progress plan.Progress) error {
	if _, err := s.state(ctx); err != nil {
		return err
	}
	if err := host.ReloadUnits(ctx); err != nil {
		return err
	}
	// The unit of all servers is not awaited: another disk may be dead.
	err := errors.Join(systemd.EnableAtBoot(ctx, systemd.ChunkServers), systemd.Begin(ctx, systemd.ChunkServers),
		systemd.Begin(ctx, systemd.ChunkServer(s.dir)))
	if err != nil {
		return err
	}
	return AwaitActive(ctx, s.env, s.dir, progress)
}

// AwaitActive waits until the chunk server in a directory serves the cluster.
func AwaitActive(ctx context.Context, env *cmdutil.Env, dir string, progress plan.Progress) error {
	advice := fmt.Sprintf("see \"journalctl -u '%s'\"", systemd.ChunkServer(dir))
	if !Managed(ctx, env) {
		if advice = "start it: " + host.StartLine(env, "csd", dir, ""); !Running(dir) {
			progress("%s", advice)
		}
	}
	var state views.CS
	active, err := plan.AwaitWithin(ctx, startTimeout, func() (_ bool, err error) {
		state, err = server{env: env, dir: dir}.state(ctx)
		return state.Status == "active" || state.Status == "releasing", err
	})
	switch {
	case err != nil:
		return err
	case !active:
		return fmt.Errorf("chunk server %d is still %s; %s", state.ID, state.Status, advice)
	}
	progress("chunk server %d is active", state.ID)
	return nil
}
