package ploop

import (
	"context"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/workload"
)

// ploopLibvirt has libvirt's storage driver use the command.
func (j *runner) ploopLibvirt(ctx context.Context) (string, error) {
	if err := workload.Need("libvirtd", "virsh"); err != nil {
		return "", err
	}
	err := trial.RunTail(ctx, "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "itest/acceptance/libvirt.sh", j.Binary, j.Dir)
	return "volumes made, cloned, resized, downloaded, uploaded and deleted, in a local pool and in one in a cluster", err
}
