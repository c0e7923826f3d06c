package hotplug

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
)

// serverFolders are where a chunk server may be on a disk. New ones are made in the first.
var serverFolders = []string{"cs", "."}

// refusal is the reason for leaving a disk alone. Trying again would not change it.
type refusal string

func (r refusal) Error() string { return string(r) }

func refusef(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

func isRefusal(err error) bool {
	var r refusal
	return errors.As(err, &r) || errors.Is(err, drive.ErrUnfit)
}

// obstacle keeps a disk out of service until the administrator removes it, such as a missing key.
type obstacle struct{ error }

func (e obstacle) Unwrap() error { return e.error }

// plan is what is to be done with a disk.
type plan struct {
	mounted string       // where it is mounted already; if set, the other fields are not
	claim   *drive.Claim // to be released by the caller
	format  bool
	volume  drive.Volume // to be mounted, unless the disk is formatted
	server  *cs.Identity // that is on the volume; nil: none
}

// examine decides what is to be done with the disk. It does not change it.
func (b *bay) examine(ctx context.Context) (p plan, err error) {
	content, errProbe := b.disk.Probe(ctx)
	if v, found := labelled(content); found {
		if p.mounted, err = b.disk.MountedAt(v); err != nil || p.mounted != "" {
			return p, err
		}
	}
	if errProbe != nil { // a bad sector in another partition must not stop a mounted server
		return p, errProbe
	}
	if p.claim, err = b.disk.Claim(ctx); err != nil {
		return p, err
	}
	if err := b.decide(ctx, &p); err != nil {
		p.claim.Release()
		return plan{}, err
	}
	return p, nil
}

// decide completes the plan for a claimed disk.
func (b *bay) decide(ctx context.Context, p *plan) error {
	if twin := b.disk.Twin(); twin != "" {
		return refusef("%s is another path to the same disk", twin.Path())
	}
	content := p.claim.Content
	if v, found := labelled(content); found {
		if err := b.checkNoClone(ctx, v); err != nil {
			return err
		}
		if p.volume = v; v.Encrypted() {
			return b.checkKey(ctx, p)
		}
		return p.claim.Peek(v, func(dir string) (err error) {
			_, p.server, err = b.findServer(ctx, dir)
			// A disk that was pulled can look corrupt until a real mount replays its journal. It is
			// checked again then.
			if errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN) {
				return nil
			}
			return err
		})
	}
	if content.HasData() || content.Unfinished == drive.PlainName {
		return refusef("it contains %v", content)
	}
	lines, err := b.Fstab.Naming(b.disk, content)
	if len(lines) > 0 {
		return refusef("it is listed in %s: %s", lines[0].File, lines[0].Line)
	}
	if err := errors.Join(err, b.disk.CheckFit()); err != nil {
		return err
	}
	p.format = true
	if p.claim.Keys, err = b.Keys(ctx); err != nil { // a key that is unavailable must not lead to a plain disk
		return obstacle{err}
	}
	return nil
}

// checkNoClone does not choose between a disk and its clone, because nothing on them shows which
// has the latest data. Its error is no refusal, so the disk serves once the other one is pulled.
func (b *bay) checkNoClone(ctx context.Context, v drive.Volume) error {
	present, err := drive.List()
	if clone := b.disk.CloneAmong(ctx, v.UUID, b.Config.selected(present)); clone != "" {
		return obstacle{fmt.Errorf("%s has the same UUID, so one of the two is a clone or a snapshot; "+
			"disconnect that one", clone.Path())}
	}
	return err
}

// checkKey gives the claim the key that opens its volume. Its errors are no refusals, because the
// key may still arrive.
func (b *bay) checkKey(ctx context.Context, p *plan) (err error) {
	if p.claim.Keys, err = b.Keys(ctx); err != nil {
		return obstacle{fmt.Errorf("it is locked: %w", err)}
	}
	header, err := b.disk.Header(ctx, p.volume)
	if err == nil {
		_, err = header.Find(ctx, p.claim.Keys)
	}
	if errors.Is(err, luks.ErrWrongKey) {
		return obstacle{fmt.Errorf(`%w; import that key with "pstorage disk-key import FILE", or pull the disk`, err)}
	}
	return err
}

// labelled returns the volume that is meant for hot plugging. The label of XFS is too short for the
// name, so that of the partition counts as well.
func labelled(c drive.Content) (drive.Volume, bool) {
	i := slices.IndexFunc(c.Volumes, func(v drive.Volume) bool {
		named := v.Name == drive.HotplugName || v.Label == drive.HotplugName && !v.NamedUnfinished()
		return named && (drive.CheckFilesystem(v.Type) == nil || v.Encrypted())
	})
	if i < 0 {
		return drive.Volume{}, false
	}
	return c.Volumes[i], true
}

// findServer returns the chunk server on a mounted disk, and its folder there. If the disk has none
// and may get one, the identity is nil.
func (b *bay) findServer(ctx context.Context, dir string) (folder string, id *cs.Identity, err error) {
	for _, folder := range serverFolders {
		id, err := cs.LoadIdentity(filepath.Join(dir, folder))
		switch {
		case err == nil:
			return folder, &id, b.checkCluster(ctx, id)
		case errors.Is(err, cs.ErrIdentity):
			return "", nil, refusef("its chunk server identity is corrupt")
		case !errors.Is(err, cs.ErrNoIdentity):
			return "", nil, err
		}
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if name := entry.Name(); name != "lost+found" && name != serverFolders[0] {
			return "", nil, refusef("it contains files that do not belong to a chunk server, such as %q", name)
		}
	}
	return serverFolders[0], nil, err
}

// checkCluster refuses a chunk server of another cluster. While the cluster does not answer, the
// name decides: its metadata servers admit no unauthenticated client in any case.
func (b *bay) checkCluster(ctx context.Context, id cs.Identity) error {
	if id.Cluster != b.Config.Cluster {
		return refusef("it contains chunk server %d of cluster %s", id.Server, id.Cluster)
	}
	if ours, err := b.Cluster.ID(ctx); err == nil && !bytes.Equal(ours, id.ClusterID[:]) {
		return refusef("it contains chunk server %d of a different cluster that is also named %s", id.Server, id.Cluster)
	}
	return nil
}

// Forecast is what the daemon would do with a disk.
type Forecast struct {
	Disk   string `json:"disk"`
	Action string `json:"action"` // format, create, start or leave
	Reason string `json:"reason"`
}

// DryRun examines the disks that the configuration selects, whether or not it is enabled.
func (d *Daemon) DryRun(ctx context.Context) ([]Forecast, error) {
	present, err := drive.List()
	all := []Forecast{}
	for _, disk := range d.Config.selected(present) {
		action, reason := d.newBay(disk).forecast(ctx)
		all = append(all, Forecast{disk.Path(), action, reason})
	}
	return all, err
}

func (b *bay) forecast(ctx context.Context) (action, reason string) {
	p, err := b.examine(ctx)
	if p.mounted != "" {
		_, p.server, err = b.findServer(ctx, p.mounted)
	} else if err == nil {
		p.claim.Release()
	}
	switch {
	case err != nil:
		return "leave", err.Error()
	case p.format:
		return "format", fmt.Sprintf("it contains %v", p.claim.Content)
	case p.volume.Encrypted():
		return "start", "it is encrypted with the cluster's disk key"
	case p.server != nil:
		return "start", fmt.Sprintf("it contains chunk server %d", p.server.Server)
	case p.mounted != "" && !b.Config.owns(p.mounted):
		return "leave", "it is already mounted at " + p.mounted
	}
	return "create", "it is labeled " + drive.HotplugName + " and contains no chunk server"
}
