//go:build e2e

package proxmox

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/proxmox"
)

var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

func TestThePluginKeepsTheStorageContract(t *testing.T) {
	if err := proxmox.Available(); err != nil {
		t.Skip(err)
	}
	plugin, err := filepath.Abs("../../../admin/proxmox")
	if err != nil {
		t.Fatal(err)
	}
	for _, scenario := range proxmox.Scenarios {
		t.Run(scenario.Name, func(t *testing.T) {
			t.Parallel()
			if err := scenario.Run(eventually.Context(t), proxmox.Options{Binary: binary, Plugin: plugin, Dir: t.TempDir()}); err != nil {
				t.Fatal(err)
			}
		})
	}
}
