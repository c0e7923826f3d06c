package setup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cs/advice"
)

// diskPlan has the steps for a host's disks.
type diskPlan struct {
	metadataDir string
	metadata    plan.Plan // these need no cluster
	shared      bool      // they also prepare the disk of a chunk server
	chunks      plan.Plan
	servers     []string // the directories of the chunk servers
}

// planDisks plans the chunk servers, and with needsMetadata the directory of a metadata server.
func (o *options) planDisks(ctx context.Context, env *cmdutil.Env, needsMetadata bool) (p diskPlan, err error) {
	shared := ""
	if needsMetadata {
		shared = o.diskForMetadata(env)
	}
	targets, err := provision.PlanTargets(ctx, env, o.disks, provision.ChunkServer, &o.disk)
	if err != nil {
		return p, err
	}
	var servers plan.Plan
	for i, t := range targets {
		if o.disks[i] == shared && t.Mount != "" { // a disk with journals is mounted later
			p.metadataDir, p.metadata, p.shared = filepath.Join(t.Mount, string(provision.Metadata)), t.Steps, true
		} else {
			p.chunks = append(p.chunks, t.Steps...)
		}
		p.servers = append(p.servers, t.Servers...)
		for _, dir := range t.Servers {
			steps, err := o.serverSteps(ctx, env, dir)
			if err != nil {
				return p, err
			}
			servers = append(servers, steps...)
		}
	}
	p.chunks = append(p.chunks, servers...)
	if needsMetadata && !p.shared {
		p.metadataDir, p.metadata, err = o.planMetadata(ctx, env)
	}
	return p, err
}

func (o *options) serverSteps(ctx context.Context, env *cmdutil.Env, dir string) (plan.Plan, error) {
	steps, err := provision.ServerSteps(ctx, env, dir, o.disk)
	if err != nil || provision.Managed(ctx, env) || provision.Running(dir) {
		return steps, err
	}
	return append(steps, plan.Step{Title: "start the chunk server in " + dir, Run: func(ctx context.Context, progress plan.Progress) error {
		if err := chunkServer(env, dir).start(ctx, progress); err != nil {
			return err
		}
		return provision.AwaitActive(ctx, env, dir, progress)
	}}), nil
}

func systemMetadataDir(env *cmdutil.Env) string {
	dir, _ := filepath.Abs(filepath.Join(env.Layout().Lib, string(provision.Metadata))) // only PSTORAGE_ROOT can be relative
	return dir
}

// diskForMetadata returns the data disk that also holds the metadata, or "". The metadata includes
// the cluster's secrets, and an encrypted SSD needs no container on the system disk.
func (o *options) diskForMetadata(env *cmdutil.Env) string {
	if o.metadata != "" || !o.disk.Encrypt || provision.IsEncrypted(env, systemMetadataDir(env)) {
		return ""
	}
	for _, target := range o.disks {
		if provision.IsDevice(target) && len(advice.ThisHost().HardDisks(target)) == 0 {
			return target
		}
	}
	return ""
}

// planMetadata plans the metadata server's directory on a disk of its own or on the system disk.
func (o *options) planMetadata(ctx context.Context, env *cmdutil.Env) (dir string, steps plan.Plan, err error) {
	dir = systemMetadataDir(env)
	switch plain := !provision.IsEncrypted(env, dir); {
	case o.metadata != "":
		if dir, steps, err = provision.Steps(ctx, env, o.metadata, provision.Metadata, o.disk); !provision.IsDevice(o.metadata) {
			dir = filepath.Join(dir, string(provision.Metadata))
		}
	case plain && o.disk.Encrypt:
		if dir, steps, err = provision.ContainerSteps(env); err != nil && len(o.disks) == 0 {
			// A host without disks may turn out to need no server, so it fails only in the step.
			failure := err
			dir, steps, err = systemMetadataDir(env), plan.Plan{step("encrypt the metadata", func(context.Context) error { return failure })}, nil
		}
	case plain && o.encrypting:
		env.Warn([]string{fmt.Sprintf("the metadata in %s will not be encrypted; to encrypt it, use --disk-key FILE", dir)})
	}
	if err != nil {
		return "", nil, err
	}
	services, err := host.ReadServices(env.Layout())
	data := slices.Clone(o.disks)
	for _, s := range services {
		if s.Kind == "cs" {
			data = append(data, s.Dir)
		}
	}
	switch disk := advice.ThisHost().SharedHardDisk(cmp.Or(o.metadata, dir), data); {
	case disk != "" && o.metadata == "":
		return "", nil, admin.Errorf(admin.Refused, "the metadata in %s would share the hard disk %s with a chunk server, which slows "+
			"down the whole cluster; choose another disk with --metadata", dir, disk)
	case disk != "":
		env.Warn([]string{fmt.Sprintf("the metadata shares the hard disk %s with a chunk server, which slows down the whole cluster", disk)})
	}
	return dir, steps, err
}
