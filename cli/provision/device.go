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
	p.disk = Disk{p.env.Cluster, id, filepath.Join(mountBase(p.env), fmt.Sprintf("%s-%.8s", p.env.Cluster, id))}
}

// IsMountPoint reports whether a directory is named like those at which this package mounts disks.
func IsMountPoint(env *cmdutil.Env, dir string) bool {
	id, found := strings.CutPrefix(dir, filepath.Join(mountBase(env), env.Cluster)+"-")
	_, err := hex.DecodeString(id)
	return found && len(id) == 8 && err == nil
}

func mountBase(env *cmdutil.Env) string {
	base := filepath.Join("/", env.Root(), "pstorage")
	known := existing(base)
	if resolved, err := filepath.EvalSymlinks(known); err == nil { // as the kernel lists mounts
		base = filepath.Join(resolved, base[len(known):])
	}
	return base
}

func (p *preparation) steps(ctx context.Context) (plan.Plan, error) {
	content, err := p.device.Probe(ctx)
	if err != nil {
		return nil, err
	}
	listed, v, found, err := Listed(p.env, content)
	switch {
	case err != nil:
		return nil, err
	case !found:
		return p.stepsOfNew(ctx)
	case listed.Cluster != p.env.Cluster:
		return nil, Refusef("%s belongs to cluster %s on this host; remove it from that cluster first", p.device.Path(), listed.Cluster)
	}
	p.disk = listed
	switch {
	case v.NamedUnfinished():
		return p.stepsOfNew(ctx)
	case p.o.Encrypt && !v.Encrypted():
		return nil, Refusef(`%[1]s is already in use without encryption; to convert it, run "pstorage disk replace ID %[1]s --erase"`, p.device.Path())
	case listed.Mounted():
		return nil, nil
	}
	return plan.Plan{p.mountStep()}, nil
}

// stepsOfNew plans for a device that is not in service on this host.
func (p *preparation) stepsOfNew(ctx context.Context) (plan.Plan, error) {
	claim, err := p.device.Claim(ctx)
	if err != nil {
		return nil, err
	}
	defer claim.Release()
	content := claim.Content
	lines, err := Fstab(p.env).Naming(p.device, content)
	if err != nil {
		return nil, err
	}
	if len(lines) > 0 {
		return nil, Refusef("%s is listed in %s; delete this line first: %s", p.device.Path(), Fstab(p.env), lines[0])
	}
	i := slices.IndexFunc(content.Volumes, func(v drive.Volume) bool { return p.isOurs(ctx, claim, v) })
	switch {
	case i < 0 && content.HasData() && !p.o.Erase:
		return nil, p.needsConsent(content)
	case i < 0:
	case !p.o.Erase && p.o.Encrypt && !content.Volumes[i].Encrypted():
		return nil, Refusef(`%s contains a chunk server of this cluster without encryption; run "pstorage disk remove ID" first`, p.device.Path())
	case !p.o.Erase:
		p.name(content.Volumes[i].UUID)
		return plan.Plan{p.mountStep()}, nil
	case p.anyServerIsDown(ctx): // the server of an encrypted disk is unknown until that is mounted
		return nil, Refusef(`%s was a disk of this cluster, and may belong to a chunk server that is down; omit --erase to resume `+
			`its service, or run "pstorage disk remove ID" first`, p.device.Path())
	}
	return p.formatSteps(content)
}

func (p *preparation) anyServerIsDown(ctx context.Context) bool {
	status, _ := Glance(ctx, p.env) // init has no cluster yet
	return slices.ContainsFunc(status.CS, isDown)
}

func (p *preparation) needsConsent(content drive.Content) error {
	return Refusef("%s contains data (%v); use --erase to destroy it", p.device.Path(), content)
}

// isOurs reports whether a volume was moved here from another host of the cluster.
func (p *preparation) isOurs(ctx context.Context, claim *drive.Claim, v drive.Volume) (ours bool) {
	if v.Name != drive.PlainName {
		return false
	}
	if v.Encrypted() {
		return p.checkKey(ctx, v) == nil
	}
	if drive.CheckFilesystem(v.Type) == nil {
		_ = claim.Peek(v, func(root string) error { // an unreadable disk counts as foreign
			id, err := cs.LoadIdentity(filepath.Join(root, string(ChunkServer)))
			ours = err == nil && id.Cluster == p.env.Cluster && p.isMember(ctx, id)
			return err
		})
	}
	return ours
}

func (p *preparation) isMember(ctx context.Context, id cs.Identity) bool {
	status, err := Glance(ctx, p.env)
	return err == nil && InCluster(status, id) &&
		slices.ContainsFunc(status.CS, func(s views.CS) bool { return s.ID == id.Server && s.Status != "dropped" })
}

// InCluster reports whether a chunk server belongs to a cluster, not just to one of the same name.
func InCluster(status views.Status, id cs.Identity) bool {
	clusterID, _ := hex.DecodeString(status.ClusterID)
	return bytes.Equal(clusterID, id.ClusterID[:])
}

// Adopt lists and mounts an encrypted disk that the host's key opens.
func Adopt(ctx context.Context, env *cmdutil.Env, target string) (Disk, error) {
	if err := env.NeedCluster(); err != nil {
		return Disk{}, err
	}
	p, err := newPreparation(env, target, Options{})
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
	}
	return p.disk, p.mountStep().Run(ctx, nil)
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
		return "", nil, p.needsConsent(content)
	}
	if steps, err = p.formatSteps(content); err != nil {
		return "", nil, err
	}
	dir = filepath.Join(p.disk.Mount, string(ChunkServer))
	server, err := ServerSteps(ctx, env, dir, o)
	return dir, append(steps, server...), err
}

func (p *preparation) formatSteps(content drive.Content) (plan.Plan, error) {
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
	return plan.Plan{{Title: title, Destructive: content.HasData(), Run: p.format}, p.mountStep()}, nil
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
	case claim.Content.HasData() && !p.o.Erase:
		return p.needsConsent(claim.Content)
	}
	how.Discard = claim.Content.HasData() && p.o.Encrypt // releases the old plaintext
	_, _, err = claim.Prepare(ctx, how)
	return Explain(err)
}

func (p *preparation) mountStep() plan.Step {
	return plan.Step{Title: fmt.Sprintf("mount %s at %s, now and at boot", p.device.Path(), p.disk.Mount),
		Run: func(ctx context.Context, _ plan.Progress) error {
			if err := p.disk.Record(p.env); err != nil {
				return err
			}
			return Explain(p.disk.attachFrom(ctx, p.device, diskkey.Of(p.env, p.env.Cluster)))
		}}
}
