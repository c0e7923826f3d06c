//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pstorage/cli/systemd"
)

const manager = "/lib/systemd/systemd"

// foreignUnits have only the ordering that the units of those names declare.
var foreignUnits = map[string]string{
	"open-iscsi.service":       "DefaultDependencies=no\nAfter=network-online.target\nBefore=remote-fs-pre.target",
	"iscsi.service":            "Before=remote-fs.target", // as upstream ships it
	"iscsi-shutdown.service":   "DefaultDependencies=no\nBefore=remote-fs-pre.target",
	"blk-availability.service": "DefaultDependencies=no\nAfter=iscsi.service",
	"nvmf-autoconnect.service": "After=network-online.target nvme-discoverd.service\nBefore=remote-fs-pre.target",
	"nvme-discoverd.service":   "Before=remote-fs.target",
	"libvirtd.service":         "After=remote-fs.target",
	"libvirt-guests.service":   "",
	"pve-guests.service":       "",
	"pve-ha-lrm.service":       "",
}

func TestAHostStopsItsClientsBeforeItsServers(t *testing.T) {
	t.Parallel()
	const (
		mds, cs, frontEnds = "pstorage-mdsd.service", "pstorage-csd@local-cs.service", "pstorage-targetd.service"
		mapping, mount     = "pstorage-nbd@demo.service", "pstorage-mount@cluster.service"
		cleanup            = "pstorage-unmap.service"
		guests             = " libvirtd.service libvirt-guests.service pve-guests.service pve-ha-lrm.service"
	)
	for _, c := range []struct {
		name, enabled string
		before        map[string]string
	}{
		{"without an initiator", "", map[string]string{frontEnds: "srv.mount", cs: frontEnds, mds: cs, "local.mount": mds}},
		{"with an initiator", "open-iscsi.service iscsi.service iscsi-shutdown.service blk-availability.service", map[string]string{
			frontEnds: "open-iscsi.service iscsi.service iscsi-shutdown.service blk-availability.service srv.mount"}},
		{"with an NVMe host", "nvmf-autoconnect.service", map[string]string{
			frontEnds: "nvmf-autoconnect.service", "nvmf-autoconnect.service": "srv.mount pstorage-csd@lun-cs.service pstorage-csd@fabric-cs.service"}},
		{"with NVMe's discovery daemon", "nvme-discoverd.service", map[string]string{frontEnds: "nvme-discoverd.service"}},
		{"with guests", mapping + " " + mount + " blk-availability.service" + guests, map[string]string{
			frontEnds: cleanup + guests, cleanup: mapping + guests, "blk-availability.service": "srv.mount", cs: mount,
			mapping: "srv.mount blk-availability.service" + guests, mount: "srv.mount" + guests}},
		{"with servers on network disks", "", map[string]string{
			"san.mount": "pstorage-csd@san-cs.service", "nfs.mount": "pstorage-csd@nfs-cs.service"}},
		{"with servers on disks that follow the initiator", "open-iscsi.service", map[string]string{
			"unit.mount": "pstorage-csd@unit-cs.service", "after.mount": "pstorage-csd@after-cs.service"}},
		{"with a server on a LUN of disks.list", "open-iscsi.service iscsi-shutdown.service", map[string]string{
			frontEnds: "open-iscsi.service", "open-iscsi.service": "pstorage-csd@lun-cs.service", "iscsi-shutdown.service": "pstorage-csd@lun-cs.service"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			graph := bootGraph(t, strings.Join([]string{mds, "pstorage-csd.service", frontEnds, c.enabled}, " "))
			for unit, others := range c.before {
				for other := range strings.FieldsSeq(others) {
					if !graph.reaches(unit, other, map[string]bool{}) {
						t.Errorf("%s is not ordered before %s", unit, other)
					}
				}
			}
		})
	}
}

// orderGraph has, for each unit that starts, the units that it is ordered before.
type orderGraph map[string][]string

func (g orderGraph) reaches(from, to string, seen map[string]bool) bool {
	if g[from] == nil || seen[from] { // a unit that does not start passes no ordering on
		return false
	}
	seen[from] = true
	for _, next := range g[from] {
		if g.reaches(next, to, seen) {
			return true
		}
	}
	return from == to
}

// bootGraph lets systemd plan the boot of a host on which some units are enabled.
func bootGraph(t *testing.T, enabled string) orderGraph {
	need(t, manager)
	command := exec.CommandContext(newContext(t), manager, "--test", "--system", "--unit=host.target", "--no-pager")
	command.Env = []string{"SYSTEMD_UNIT_PATH=" + installHost(t, enabled) + ":", "SYSTEMD_GENERATOR_PATH=/nonexistent"}
	if os.Getuid() == 0 { // systemd refuses this mode to root
		command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	}
	out, err := command.CombinedOutput()
	must(t, err)
	edges, graph, unit := map[string][]string{}, orderGraph{}, ""
	for line := range strings.Lines(string(out)) {
		switch f := append(strings.Fields(line), "", "", ""); {
		case strings.Contains(line, "ordering cycle"):
			t.Error(line)
		case f[1] == "Unit":
			unit = strings.TrimSuffix(f[2], ":")
		case f[0] == "Before:":
			edges[unit] = append(edges[unit], f[1])
		case f[0] == "Action:" && f[3] == "start":
			graph[f[1]] = append([]string{}, edges[f[1]]...)
		}
	}
	return graph
}

// installHost installs and generates the units of a host, and returns their search path.
func installHost(t *testing.T, enabled string) string {
	root, err := os.MkdirTemp("/tmp", "units") // other users cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(root)) })
	const fstab = `LABEL=a /local ext4 nofail
LABEL=b /srv ext4 _netdev,nofail
LABEL=c /san ext4 _netdev
server:/ /nfs nfs4 defaults
LABEL=d /after ext4 nofail,x-systemd.requires=open-iscsi.service
LABEL=f /fabric ext4 nofail,x-systemd.after=nvmf-autoconnect.service
`
	const services = "mds 1 /local/mds\ncs 1025 /local/cs\ncs 1026 /san/cs\ncs 1027 /nfs/cs\ncs 1028 /unit/cs\ncs 1029 /after/cs\ncs 1030 /lun/cs\n" +
		"cs 1031 /fabric/cs\n"
	files := map[string]string{
		"etc/fstab":                fstab,
		"etc/pstorage/daemons.env": "CLUSTER=pcs1\n",
		"etc/pstorage/clusters/pcs1/services.list": services,
		"etc/systemd/system/unit.mount":            "[Mount]\nWhat=LABEL=e\nWhere=/unit\nOptions=noatime,_netdev\n",
		"generated/host.target":                    "[Unit]\nWants=local-fs.target remote-fs.target " + enabled + "\n",
	}
	for name, order := range foreignUnits {
		files["generated/"+name] = "[Unit]\n" + order + "\n[Service]\nExecStart=/bin/true\n"
	}
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
	generated := filepath.Join(root, "generated")
	must(t, systemd.GenerateServerOnLUN(generated, "/lun/cs")) // the generator finds a LUN only in a guest
	for _, line := range [][]string{
		{binary, "install-files", "--destdir", root, "--prefix", "/usr"},
		{binary, "generator", generated},
		{"/lib/systemd/system-generators/systemd-fstab-generator", generated, generated, generated},
		{"chmod", "-R", "a+rX", root},
	} {
		command := exec.CommandContext(newContext(t), line[0], line[1:]...)
		command.Env = []string{"PSTORAGE_ROOT=" + root, "SYSTEMD_FSTAB=" + filepath.Join(root, "etc/fstab"), "SYSTEMD_PROC_CMDLINE="}
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	return filepath.Join(root, "etc/systemd/system") + ":" + generated + ":" + filepath.Join(root, "usr/lib/systemd/system")
}
