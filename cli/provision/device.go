package provision

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
)

// preparation brings one device into use.
type preparation struct {
	env    *cmdutil.Env
	o      Options
	device drive.Disk
	disk   Disk
}

func newPreparation(env *cmdutil.Env, target string, o Options) (*preparation, error) {
	device, err := drive.Find(target)
	if err != nil {
		return nil, err
	}
	p := &preparation{env: env, o: o, device: device}
	p.name(uuid.NewString())
	return p, device.CheckFit()
}

// name derives the mount point from a UUID, so that it does not depend on the order of the devices.
func (p *preparation) name(id string) {
	p.disk = Disk{p.env.Cluster, id, filepath.Join(mountBase(p.env), mountName(p.env, id))}
}

func mountName(env *cmdutil.Env, id string) string { return fmt.Sprintf("%s-%.8s", env.Cluster, id) }

// IsMountPoint reports whether a directory is named like those at which this package mounts disks.
func IsMountPoint(env *cmdutil.Env, dir string) bool {
	id, found := strings.CutPrefix(dir, filepath.Join(mountBase(env), env.Cluster)+"-")
	_, err := hex.DecodeString(id)
	return found && len(id) == 8 && err == nil
}

func mountBase(env *cmdutil.Env) string { return resolved(filepath.Join("/", env.Root(), "pstorage")) }

// target completes a plan. dirs are those of the chunk servers on the disk; none: it gets one.
func (p *preparation) target(steps plan.Plan, dirs ...string) Target {
	if len(dirs) == 0 {
		dirs = []string{string(ChunkServer)}
	}
	return Target{Mount: p.disk.Mount, Steps: steps, Servers: views.Map(dirs, func(dir string) string { return filepath.Join(p.disk.Mount, dir) })}
}

func (p *preparation) plan(ctx context.Context, role Role) (Target, error) {
	content, err := p.device.Probe(ctx)
	if err != nil {
		return Target{}, err
	}
	listed, v, found, err := Listed(p.env, content)
	switch {
	case err != nil:
		return Target{}, err
	case !found:
		return p.planNew(ctx, role)
	case listed.Cluster != p.env.Cluster:
		return Target{}, Refusef("%s belongs to cluster %s on this host; remove it from that cluster first", p.device.Path(), listed.Cluster)
	}
	if err := listed.CheckNotCopy(p.device); err != nil {
		return Target{}, err
	}
	p.disk = listed
	switch {
	case v.NamedUnfinished():
		return p.planNew(ctx, role)
	case p.o.Encrypt && !v.Encrypted():
		return Target{}, Refusef(`%s is already in use without encryption; to convert it, see "pstorage disk replace --help"`, p.device.Path())
	}
	return p.planListed(ctx)
}

// planListed plans for a disk of this host, whatever its layout is.
func (p *preparation) planListed(ctx context.Context) (Target, error) {
	var steps plan.Plan
	var dirs []string
	journals, moved := 0, false
	for _, h := range holdingsOf(ctx, p.env, p.device.Path()) {
		for _, r := range h.Servers {
			if r.Role == ChunkServer && r.Cluster == p.env.Cluster {
				dirs = append(dirs, r.Dir)
			}
		}
		journals += len(h.Journals)
		moved = moved || h.ownedElsewhere(p.env)
	}
	switch {
	case p.disk.Mounted():
	case moved, len(dirs) > 0 && p.clusterAnswers(ctx): // it may have been on another host since
		if err := p.mayMount(ctx); err != nil {
			return Target{}, err
		}
		steps = plan.Plan{p.adoptStep(p.o.TakeOver)}
	default:
		steps = plan.Plan{p.mountStep(nil)}
	}
	t := p.target(steps, dirs...)
	if t.resumes = len(dirs) > 0; !t.resumes && journals > 0 {
		t.Servers = nil
	}
	return t, nil
}

func (p *preparation) clusterAnswers(ctx context.Context) bool {
	_, err := p.o.guard(p.env).status(ctx, p.env.Cluster)
	return err == nil
}

// planNew plans for a device that is not in service on this host.
func (p *preparation) planNew(ctx context.Context, role Role) (Target, error) {
	claim, err := p.device.Claim(ctx)
	if err != nil {
		return Target{}, err
	}
	defer claim.Release()
	lines, err := Fstab(p.env).Naming(p.device, claim.Content)
	if err != nil {
		return Target{}, err
	}
	if len(lines) > 0 {
		return Target{}, Refusef("%s is listed in %s; delete this line first: %s", p.device.Path(), lines[0].File, lines[0].Line)
	}
	all := Survey(ctx, p.env, claim)
	if !p.consents(all) {
		if t, err := p.resume(ctx, all, role); err != nil {
			return Target{}, err
		} else if t != nil {
			return *t, nil
		}
	}
	if _, err := p.permit(ctx, claim, all); err != nil {
		if !p.consents(all) && role == ChunkServer && slices.ContainsFunc(all, func(h Holdings) bool { return len(h.Journals) > 0 }) {
			return Target{journal: err}, nil
		}
		return Target{}, err
	}
	steps, err := p.formatSteps(claim.Content, all)
	return p.target(steps), err
}

func (p *preparation) consents(all []Holdings) bool {
	return p.o.Erase || p.o.guard(p.env).namesAny(all)
}

// permit asks the gate first, so that no message invites the user to erase a disk that is needed.
func (p *preparation) permit(ctx context.Context, claim *drive.Claim, all []Holdings) (gate.Permit, error) {
	permit, err := p.o.guard(p.env).Format(ctx, claim, all)
	if err != nil || !claim.Content.HasData() || p.consents(all) {
		return permit, err
	}
	for _, h := range all {
		if len(h.Servers) > 0 {
			return gate.Permit{}, Refusef("%s contains %s, which was removed from its cluster; to reuse the disk, add --abandon %s",
				p.device.Path(), h.Servers[0].Name(), h.id)
		}
	}
	return gate.Permit{}, Refusef("%s contains data (%v); use --erase to destroy it", p.device.Path(), claim.Content)
}

// InCluster reports whether a chunk server belongs to a cluster, not just to one of the same name.
func InCluster(status views.Status, id cs.Identity) bool {
	clusterID, _ := hex.DecodeString(status.ClusterID)
	return bytes.Equal(clusterID, id.ClusterID[:])
}

// Adopt lists and mounts an encrypted disk that the host's key opens.
func Adopt(ctx context.Context, env *cmdutil.Env, target string, takeOver bool) (Disk, error) {
	if err := env.NeedCluster(); err != nil {
		return Disk{}, err
	}
	p, err := newPreparation(env, target, Options{TakeOver: takeOver})
	if err != nil {
		return Disk{}, err
	}
	content, err := p.device.Probe(ctx)
	if err != nil {
		return Disk{}, err
	}
	i := slices.IndexFunc(content.Volumes, drive.Volume.Encrypted)
	if i < 0 {
		return Disk{}, Refusef("%s is not encrypted; it contains %v", target, content)
	}
	if err := p.checkKey(ctx, content.Volumes[i]); err != nil {
		return Disk{}, Refusef("cannot unlock %s: %w", target, err)
	}
	p.name(content.Volumes[i].UUID)
	if listed, _, found, _ := Listed(env, content); found { // the step reports errors
		p.disk = listed
		if !takeOver {
			if err := listed.CheckNotMoved(ctx, env); err != nil {
				return listed, err
			}
			return listed, p.mountStep(nil).Run(ctx, nil)
		}
	}
	return p.disk, p.adoptStep(takeOver).Run(ctx, nil)
}

// checkKey fails unless the host's key opens an encrypted volume.
func (p *preparation) checkKey(ctx context.Context, v drive.Volume) error {
	keys, errKeys := diskkey.Of(p.env, p.env.Cluster).Keys(ctx)
	header, errHeader := p.device.Header(ctx, v)
	if err := errors.Join(errKeys, errHeader); err != nil {
		return err
	}
	_, err := header.Find(ctx, keys)
	return err
}

// ReformatSteps is Steps for a chunk server on a device that earlier steps of the plan release.
func ReformatSteps(ctx context.Context, env *cmdutil.Env, target string, o Options) (dir string, steps plan.Plan, err error) {
	if err := o.complete(env); err != nil {
		return "", nil, err
	}
	p, err := newPreparation(env, target, o)
	if err != nil {
		return "", nil, Explain(err)
	}
	content, err := p.device.Probe(ctx)
	if err != nil {
		return "", nil, Explain(err)
	}
	if content.HasData() && !o.Erase {
		return "", nil, Refusef(`%s is the old disk itself; specify another disk, or see "pstorage disk replace --help" to format it in place`, target)
	}
	// The earlier steps vouch for the old volume even if it is unreadable, but not for another disk
	// that has only taken its device name.
	if old, v, listed, _ := Listed(env, content); listed {
		if err := old.CheckNotCopy(p.device); err != nil {
			return "", nil, err
		}
		p.o.released = v.UUID
	}
	if steps, err = p.formatSteps(content, nil); err != nil {
		return "", nil, err
	}
	dir = filepath.Join(p.disk.Mount, string(ChunkServer))
	server, err := ServerSteps(ctx, env, dir, o)
	return dir, append(steps, server...), err
}

func (p *preparation) formatSteps(content drive.Content, all []Holdings) (plan.Plan, error) {
	if err := drive.CheckPrograms(p.o.Filesystem); err != nil {
		return nil, err
	}
	title := fmt.Sprintf("format %s (%s) with %s", p.device.Path(), size.Format(uint64(p.device.Size())), p.o.Filesystem)
	if p.o.Encrypt {
		if err := CheckDMCrypt(); err != nil {
			return nil, err
		}
		title += " on LUKS2"
	}
	if content.HasData() {
		title += fmt.Sprintf(", destroying %v", content)
	}
	for _, h := range all {
		for _, r := range h.Servers {
			title += fmt.Sprintf(", with %v", r)
		}
	}
	return plan.Plan{{Title: title, Destructive: content.HasData(), Run: p.format}, p.mountStep(nil)}, nil
}

// CheckDMCrypt finds out before anything is destroyed whether disks can be encrypted.
func CheckDMCrypt() error {
	if err := luks.CheckProgram(); err != nil {
		return err
	}
	if !cmdutil.IsDir("/sys/module/dm_crypt") {
		_ = exec.Command("modprobe", "dm-crypt").Run() // it may be built in
	}
	control, err := os.Open("/dev/mapper/control")
	if err != nil {
		return fmt.Errorf(`encryption needs the kernel module dm-crypt: %w`, err)
	}
	return control.Close()
}

func (p *preparation) format(ctx context.Context, progress plan.Progress) (err error) {
	how := drive.Options{Filesystem: p.o.Filesystem, Name: drive.PlainName, UUID: p.disk.UUID,
		Progress: func(step string) { progress("%s", step) }, Formatted: func() error { return p.disk.Record(p.env) }}
	if p.o.Encrypt {
		if how.Keys, err = diskkey.Of(p.env, p.env.Cluster).Keys(ctx); err != nil {
			return err
		}
	} else if err := RefusePlain(ctx, p.env, p.device.Path()); err != nil {
		return err
	}
	claim, err := p.device.Claim(ctx)
	if err != nil {
		return Explain(err)
	}
	defer claim.Release()
	_, v, listed, err := Listed(p.env, claim.Content)
	switch {
	case err != nil:
		return err
	case listed && !v.NamedUnfinished():
		return Refusef("%s is already a disk of this host", p.device.Path())
	}
	permit, err := p.permit(ctx, claim, Survey(ctx, p.env, claim))
	if err != nil {
		return err
	}
	how.Discard = claim.Content.HasData() && p.o.Encrypt // releases the old plaintext
	_, _, err = claim.Prepare(ctx, permit, how)
	return Explain(err)
}

func (p *preparation) mountStep(check mountCheck) plan.Step {
	return plan.Step{Title: fmt.Sprintf("mount %s at %s, now and at boot", p.device.Path(), p.disk.Mount),
		Run: func(ctx context.Context, _ plan.Progress) error {
			if err := p.disk.Record(p.env); err != nil {
				return err
			}
			return Explain(p.disk.attachFrom(ctx, p.env, p.device, diskkey.Of(p.env, p.env.Cluster), check))
		}}
}
