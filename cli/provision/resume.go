package provision

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/store"
)

// NeedsCluster reports whether a target may hold a server, so that planning needs the cluster's
// answers and the disk key. The steps that provide those must then run before the plan is made.
func NeedsCluster(ctx context.Context, env *cmdutil.Env, targets ...string) bool {
	return slices.ContainsFunc(targets, func(target string) bool {
		return target != "" && slices.ContainsFunc(holdingsOf(ctx, env, target), Holdings.hasAnything)
	})
}

// RunFirst runs steps that must precede the planning of the disks.
func RunFirst(ctx context.Context, env *cmdutil.Env, steps plan.Plan, o *Options, how plan.Options) error {
	last := plan.Step{Title: "identify the data on the disks, and plan the remaining steps", Run: func(context.Context, plan.Progress) error { return nil }}
	err := append(steps, last).Run(ctx, env, how)
	if HasKey(env) {
		o.KeyFile = "" // standard input cannot be read twice
	}
	return err
}

// ReplaySteps returns the steps of --take-over that replay the journals of file systems. They must
// run before the disks are planned, because a crash can hide servers until then.
func ReplaySteps(ctx context.Context, env *cmdutil.Env, targets []string, o Options) (steps plan.Plan, err error) {
	if !o.TakeOver || o.Erase {
		return nil, nil
	}
	for _, target := range slices.DeleteFunc(slices.Clone(targets), func(target string) bool { return !IsDevice(target) }) {
		for _, h := range holdingsOf(ctx, env, target) {
			if h.clean || h.locked || h.unlisted || h.Volume.UUID == "" || !h.Volume.Inspectable() && !h.Volume.Encrypted() {
				continue
			}
			p, err := newPreparation(env, target, o)
			if err == nil {
				err = o.guard(env).mayMount(ctx, target, h)
			}
			if err != nil {
				return nil, Explain(err)
			}
			p.name(h.Volume.UUID)
			steps = append(steps, plan.Step{Title: "recover the file system on " + target + corruptsIfMounted, Destructive: true, Run: p.replay})
		}
	}
	return steps, nil
}

const corruptsIfMounted = ", which corrupts it if another host still has it mounted"

func (p *preparation) replay(ctx context.Context, _ plan.Progress) error {
	if err := p.disk.attachFrom(ctx, p.env, p.device, diskkey.Of(p.env, p.env.Cluster), p.o.guard(p.env).MayMount); err != nil {
		return Explain(err)
	}
	if err := drive.Unmount(p.disk.Mount); err != nil {
		return err
	}
	return errors.Join(drive.CloseVolume(ctx, p.disk.UUID), drive.RemoveMountPoint(p.disk.Mount))
}

// resume plans to take a disk of the cluster into service with its data. It returns nil if the disk
// has no server to resume.
func (p *preparation) resume(ctx context.Context, all []Holdings, role Role) (*Target, error) {
	path := p.device.Path()
	var found []Target
	for _, h := range all {
		t, resumable := p.resumable(ctx, h, role)
		if !resumable {
			continue
		}
		if h.locked {
			return nil, Refusef("%s contains %s, but %w; specify the key with --disk-key FILE", path, h.Servers[0].Name(), h.Doubt)
		}
		if p.o.Encrypt && !h.Volume.Encrypted() {
			return nil, Refusef(`%s contains a server of this cluster without encryption; run "pstorage disk remove ID" first`, path)
		}
		if err := p.o.guard(p.env).mayMount(ctx, path, h); err != nil {
			return nil, err
		}
		found = append(found, t)
	}
	switch len(found) {
	case 0:
		return nil, nil
	case 1:
		return &found[0], nil
	}
	return nil, Refusef("%s has servers on several partitions; mount them, and specify the servers' directories", path)
}

func (p *preparation) resumable(ctx context.Context, h Holdings, role Role) (t Target, resumable bool) {
	var dirs []string
	for _, r := range h.Servers {
		s, err := p.o.guard(p.env).standingOf(ctx, r)
		ours := err == nil && r.Cluster == p.env.Cluster
		if ours && r.Role == ChunkServer && s.member {
			dirs = append(dirs, r.Dir)
		}
		resumable = resumable || ours && r.Role == role && (s.member || role == Metadata)
	}
	if !resumable || h.unlisted || h.Volume.UUID == "" {
		return t, false
	}
	p.name(h.Volume.UUID)
	t = p.target(plan.Plan{p.adoptStep(!h.clean && p.o.TakeOver)}, dirs...)
	t.resumes = true
	return t, true
}

// adoptStep is mountStep for a disk that another host may have used.
func (p *preparation) adoptStep(takeOver bool) plan.Step {
	step := p.mountStep(p.o.guard(p.env).MayMount)
	if step.Destructive = takeOver; takeOver {
		step.Title += corruptsIfMounted
	}
	mount := step.Run
	step.Run = func(ctx context.Context, progress plan.Progress) error {
		if p.disk.Mounted() && drive.MountedDisk(p.disk.Mount) == p.device { // by its unit, since the plan was made
			return nil
		}
		if err := p.mayMount(ctx); err != nil { // a refused disk must not be listed
			return err
		}
		return mount(ctx, progress)
	}
	return step
}

func (p *preparation) mayMount(ctx context.Context) error {
	claim, err := p.device.Claim(ctx)
	if err != nil {
		return Explain(err)
	}
	defer claim.Release()
	v, found := claim.Content.Volume(p.disk.UUID)
	if !found {
		return fmt.Errorf("%s has changed since the plan was made", p.device.Path())
	}
	return p.o.guard(p.env).MayMount(ctx, claim, v)
}

// attachJournal makes sure that a chunk server from another host or installation has its write
// journal. If that is on one of the command's disks, it mounts the disk at its old place.
func (s server) attachJournal(ctx context.Context, progress plan.Progress) error {
	info, err := cs.Journal(s.dir)
	if err != nil || info == nil || cmdutil.IsDir(info.Dir) {
		return nil // the daemon explains any other trouble
	}
	for _, target := range s.o.journalDisks {
		d, err := s.findJournal(ctx, target, info)
		if err != nil {
			return err
		}
		if d.Mount == "" {
			continue
		}
		progress("mounting %s, which has its write journal, at %s", target, d.Mount)
		device, err := drive.Find(target)
		if err == nil {
			err = d.Record(s.env)
		}
		if err != nil {
			return err
		}
		checked := func(context.Context, *drive.Claim, drive.Volume) error { return nil } // by findJournal, which knows its server
		return Explain(d.attachFrom(ctx, s.env, device, diskkey.Of(s.env, s.env.Cluster), checked))
	}
	return Refusef(`its write journal is missing from %s; specify the journal's disk in this command too, or if the journal `+
		`is lost, run "pstorage configure-cs -r %s -d --force"`, info.Dir, s.dir)
}

// findJournal returns the entry that puts a journal on a device back in its place, or the zero
// value if the device does not have it.
func (s server) findJournal(ctx context.Context, target string, info *store.JournalInfo) (Disk, error) {
	for _, h := range holdingsOf(ctx, s.env, target) {
		dir, found := h.Journals[info.ID]
		if !found || h.unlisted || h.Volume.UUID == "" {
			continue
		}
		mount, fits := strings.CutSuffix(info.Dir, strings.TrimSuffix(filepath.Join("/", dir), "/"))
		if !fits || mount == "" {
			return Disk{}, Refusef("%s has its write journal in the directory %s; make that available as %s", target, dir, info.Dir)
		}
		owner, err := residentOf(s.dir)
		if err != nil {
			return Disk{}, err
		}
		if err := drive.CheckMountPoint(mount); err != nil {
			return Disk{}, Explain(err)
		}
		h.Servers = append(h.Servers, owner)
		return Disk{s.env.Cluster, h.Volume.UUID, mount}, s.o.guard(s.env).mayMount(ctx, target, h)
	}
	return Disk{}, nil
}
