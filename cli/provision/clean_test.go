package provision

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/meta"
)

func TestCleaningAHostKeepsOtherFiles(t *testing.T) {
	env, dir := newHost(t), t.TempDir()
	check(t, meta.Create(dir, meta.CreateOptions{Cluster: "pcs1", Address: "127.0.0.1:2510"}))
	check(t, host.RecordService(env.Layout(), host.Service{Kind: "mds", ID: 1, Dir: dir}))
	others := map[string]string{dir: "vm.img", env.Layout().Etc: "disk.key.cred"}
	for dir, name := range others {
		check(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	id, err := meta.IdentityOf(dir)
	check(t, err)
	steps, err := CleanSteps(t.Context(), env, []string{id.ClusterID.String()})
	check(t, err)
	check(t, steps.Run(t.Context(), env, plan.Options{Yes: true}))
	for dir, name := range others {
		if left, err := os.ReadDir(dir); len(left) != 1 || left[0].Name() != name {
			t.Errorf("%s has %v, want only %s: %v", dir, left, name, err)
		}
	}
}
