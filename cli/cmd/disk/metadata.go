package disk

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/internal/gate"
	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
	"pstorage/meta"
)

// metadataServer is this host's metadata server, whose disk is changing.
type metadataServer struct {
	host.Service
	env    *cmdutil.Env
	state  views.MDS // zero: it is no member
	voters []views.MDS
}

func (m *metadataServer) isMember() bool { return m.state.ID != 0 }

func (m *metadataServer) isUp() bool { return m.state.Status == "avail" || m.state.Status == "standby" }

func metadataBeside(serverDir string) string {
	return filepath.Join(filepath.Dir(serverDir), string(provision.Metadata))
}

// localMetadata returns the member below a mount point, or else a removed server that is still
// listed there; nil: none. If the mount point is empty, it returns the member in any directory.
func localMetadata(env *cmdutil.Env, status views.Status, mount string) (removed *metadataServer, err error) {
	services, err := host.ReadServices(env.Layout())
	voters := slices.DeleteFunc(slices.Clone(status.MDS), func(v views.MDS) bool { return v.Nonvoter })
	for _, s := range services {
		m := &metadataServer{Service: s, env: env, voters: voters}
		if i := slices.IndexFunc(status.MDS, func(v views.MDS) bool { return v.ID == s.ID }); i >= 0 {
			m.state = status.MDS[i]
		}
		switch {
		case s.Kind != "mds", mount != "" && !host.Within(s.Dir, mount):
		case m.isMember():
			return m, nil
		case mount != "" && removed == nil:
			removed = m
		}
	}
	return removed, err
}

// others counts the other servers that are up and have a vote.
func (m *metadataServer) others() int {
	return len(slices.DeleteFunc(slices.Clone(m.voters), func(v views.MDS) bool { return v.ID == m.ID || v.Status != "avail" }))
}

// checkOthers refuses to stop the server if a cluster that can tolerate that would lose its quorum.
func (m *metadataServer) checkOthers() error {
	if !m.state.Nonvoter && len(m.voters) > 2 && m.others() <= len(m.voters)/2 {
		return provision.Refusef("the cluster would lose its quorum without metadata server %d; start the other metadata servers first", m.ID)
	}
	return nil
}

// moveSteps moves the server's data to another directory while it is stopped.
func (m *metadataServer) moveSteps(ctx context.Context, to string) (plan.Plan, error) {
	if host.SameDir(m.Dir, to) {
		return resumeMetadata(ctx, m.env, to), nil
	}
	if err := m.checkMove(to); err != nil {
		return nil, err
	}
	title := fmt.Sprintf("stop metadata server %d, and move it to %s", m.ID, to)
	if !m.state.Nonvoter && len(m.voters) < 3 {
		title += ", during which the cluster has no quorum"
	}
	move := plan.Step{Title: title, Run: func(ctx context.Context, progress plan.Progress) error { return m.move(ctx, to, progress) }}
	return append(plan.Plan{move}, resumeMetadata(ctx, m.env, to)...), m.checkOthers()
}

// checkMove fails if a move would delete anything but the server's own data, or the copy that an
// interrupted move has left.
func (m *metadataServer) checkMove(to string) error {
	// The copy is written beside its destination, and then takes its name.
	link, _ := os.Readlink(to)
	if mounted, _ := mountinfo.Mounted(to); mounted || link != "" { // ReadDir reports errors
		return provision.Refusef("%s is a mount point or a symbolic link; specify a new directory in it, such as %s", to, filepath.Join(to, "mds"))
	}
	entries, err := os.ReadDir(to)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	mark, _ := os.ReadFile(filepath.Join(to, host.CopyMarkName))
	isLeftover := string(mark) == copyMark(m.Dir, to) && !provision.Running(to)
	if len(entries) > 0 && !isLeftover || host.Within(to, m.Dir) {
		return provision.Refusef("%s is in use; specify a new directory", to)
	}
	services, err := host.ReadServices(m.env.Layout())
	for _, s := range services {
		if s.Dir != m.Dir && host.Within(s.Dir, m.Dir) {
			return provision.Refusef("%s contains another server in %s; move that elsewhere first", m.Dir, s.Dir)
		}
	}
	entries, errList := os.ReadDir(m.Dir)
	for _, e := range entries {
		if !host.IsMetadataFile(e.Name()) && e.Name() != "lost+found" {
			return provision.Refusef("%s also contains %s, which is not part of the metadata server; move that elsewhere first", m.Dir, e.Name())
		}
	}
	return errors.Join(err, errList)
}

func (m *metadataServer) stop(ctx context.Context, progress plan.Progress) error {
	if provision.Managed(ctx, m.env) {
		return systemd.Stop(ctx, systemd.MetadataServer)
	}
	return plan.Await(ctx, func() (bool, error) {
		running := provision.Running(m.Dir)
		if running {
			progress("stop the daemon in %s", m.Dir)
		}
		return !running, nil
	})
}

// move leaves the old directory in charge until the list of services names the complete copy.
func (m *metadataServer) move(ctx context.Context, to string, progress plan.Progress) (err error) {
	if err := m.checkMove(to); err != nil { // the disk may not have been mounted when the plan was made
		return err
	}
	if err := m.stop(ctx, progress); err != nil {
		return err
	}
	if provision.Managed(ctx, m.env) {
		defer func() {
			ctx := context.WithoutCancel(ctx)
			err = errors.Join(err, host.ReloadUnits(ctx), systemd.Begin(ctx, systemd.MetadataServer))
		}()
	}
	lock, err := lockfile.Take(filepath.Join(m.Dir, host.LockName))
	if err != nil {
		return err
	}
	defer lock.Release()
	if err := copyDir(ctx, m.Dir, to); err != nil {
		return err
	}
	if err := host.MoveService(m.env.Layout(), m.Service, to); err != nil {
		return err
	}
	permit, err := gate.Open(ctx, m.Dir, m.copied(to))
	if err == nil {
		err = errors.Join(os.Remove(filepath.Join(to, host.CopyMarkName)), provision.DeleteDir(permit, m.Dir))
	}
	if err != nil {
		progress("delete the outdated data in %s, and never start a server there: %v", m.Dir, err)
	}
	lock.Release() // its file would keep the old file system busy
	if err := provision.ReleaseContainer(ctx, m.env); err != nil {
		progress("cannot delete the empty container %s: %v", provision.MetadataContainer(m.env).Container(), err)
	}
	return nil
}

// copied is the check that another directory has the server, and every entry of the old one.
func (m *metadataServer) copied(to string) gate.Check {
	return gate.Check{Question: to + " has the metadata", Run: func(context.Context) gate.Verdict {
		old, errOld := meta.IdentityOf(m.Dir)
		now, errNow := meta.IdentityOf(to)
		entries, err := os.ReadDir(m.Dir)
		for _, e := range entries {
			_, missing := os.Lstat(filepath.Join(to, e.Name()))
			err = errors.Join(err, missing)
		}
		if err = errors.Join(errOld, errNow, err); err != nil || old != now {
			return gate.Unknown(err)
		}
		return gate.Clear()
	}}
}

func copyMark(from, to string) string { return from + "\n" + to + "\n" }

// copyDir replaces a directory with a complete, durable and marked copy of another.
func copyDir(ctx context.Context, from, to string) error {
	partial := to + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o700)); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "cp", "-a", from+"/.", partial).CombinedOutput(); err != nil {
		return errors.Join(fmt.Errorf("cp: %w: %s", err, strings.TrimSpace(string(out))), os.RemoveAll(partial))
	}
	if err := os.WriteFile(filepath.Join(partial, host.CopyMarkName), []byte(copyMark(from, to)), 0o600); err != nil {
		return err
	}
	dir, err := os.Open(partial)
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close(), os.RemoveAll(to)); err != nil {
		return err
	}
	return errors.Join(os.Rename(partial, to), smallfile.SyncDir(filepath.Dir(to)))
}

// resumeMetadata starts the server in a directory, unless it runs.
func resumeMetadata(ctx context.Context, env *cmdutil.Env, dir string) plan.Plan {
	if provision.Running(dir) || !provision.Managed(ctx, env) {
		return nil
	}
	return plan.Plan{{Title: "start the metadata server in " + dir, Run: func(ctx context.Context, _ plan.Progress) error {
		return startMetadata(ctx, env, dir)
	}}}
}

func startMetadata(ctx context.Context, env *cmdutil.Env, dir string) error {
	if err := errors.Join(host.ReloadUnits(ctx), systemd.Enable(ctx, systemd.MetadataServer)); err != nil {
		return err
	}
	return plan.Await(ctx, func() (bool, error) {
		status, err := env.Admin().Status(ctx, 0)
		if err != nil {
			return false, err
		}
		m, err := localMetadata(env, status, dir)
		return m != nil && m.isUp(), err
	})
}

// retireSteps removes the server from the cluster, because its data is lost or about to be.
func (m *metadataServer) retireSteps() (plan.Plan, error) {
	if !m.isMember() {
		return nil, nil
	}
	if m.others() == 0 {
		return nil, provision.Refusef(`the disk holds the only metadata server that votes; move it first with "pstorage disk add DEVICE --metadata"`)
	}
	return plan.Plan{{Title: fmt.Sprintf("remove metadata server %d", m.ID), Destructive: true,
		Run: func(ctx context.Context, progress plan.Progress) error {
			if err := m.env.Admin().RemoveMetadataServer(ctx, m.ID, false); err != nil {
				return err
			}
			return m.stop(ctx, progress)
		}}}, m.checkOthers()
}

// recreateSteps creates a server in place of a retired one, on the disk of a new chunk server.
func (m *metadataServer) recreateSteps(serverDir string) plan.Plan {
	dir := metadataBeside(serverDir)
	return plan.Plan{{Title: "create and start a metadata server in " + dir, Run: func(ctx context.Context, progress plan.Progress) error {
		if host.ClusterName(dir) == "" {
			address, err := m.address(ctx, serverDir)
			if err == nil { // a standby may have taken the vote of the retired server
				err = provision.Execute(ctx, m.env, progress, "make-mds", "-a", address, "-r", dir, fmt.Sprint("--standby=", len(m.voters) <= 3))
			}
			if err != nil {
				return err
			}
		}
		if _, err := host.ForgetService(m.env.Layout(), m.Dir); err != nil {
			return err
		}
		if !provision.Managed(ctx, m.env) {
			progress("start it: %s", host.StartLine(m.env, "mdsd", dir, ""))
			return nil
		}
		return startMetadata(ctx, m.env, dir)
	}}}
}

// address returns that of the retired server. A repeated command takes the chunk server's host.
func (m *metadataServer) address(ctx context.Context, serverDir string) (string, error) {
	if m.isMember() {
		return m.state.Address, nil
	}
	id, errID := cs.LoadIdentity(serverDir)
	all, errAll := m.env.Admin().ChunkServers(ctx)
	i := slices.IndexFunc(all, func(s views.CS) bool { return s.ID == id.Server })
	if i < 0 {
		return "", errors.Join(errors.New("cannot determine this host's address"), errID, errAll)
	}
	ip, _, err := net.SplitHostPort(all[i].Address)
	return ip, err
}
