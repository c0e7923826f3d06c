package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

// glusterScript makes a volume with three replicas and GlusterFS's settings for virtual machines in
// the folder $0, and mounts it. GlusterFS takes no loopback address for a brick.
const glusterScript = `set -e
cd "$0"
mkdir state run log mnt
cp -r /var/lib/glusterd/groups state
mount --bind state /var/lib/glusterd
mount --bind run /run
mount --bind log /var/log/glusterfs
ip link set lo up
ip address add 192.0.2.1/32 dev lo
glusterd
gluster --mode=script volume create v replica 3 192.0.2.1:"$0"/1 192.0.2.1:"$0"/2 192.0.2.1:"$0"/3 force
gluster volume set v group virt
gluster volume start v
glusterfs --volfile-server=192.0.2.1 --volfile-id=v mnt
for try in $(seq 100); do touch mnt/bench && break; sleep 0.1; done
echo ready
exec sleep infinity`

// gluster starts GlusterFS in namespaces of its own: it listens on all addresses, has fixed
// folders, and leaves daemons behind, which end with the first process of their namespace.
func gluster(ctx context.Context, c config) (*contender, error) {
	if err := workload.Need("glusterd", "gluster", "glusterfs"); err != nil {
		return nil, err
	}
	dir := filepath.Join(c.dir, "gluster")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	p, err := cluster.Start(ctx, "GlusterFS", dir+".log", nil,
		"unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-c", glusterScript, dir)
	if err != nil {
		return nil, err
	}
	return &contender{name: p.Name, uri: fmt.Sprintf("%s/proc/%d/root%s/mnt/bench", fileScheme, p.PID(), dir),
		parts: inNamespaceOf(p.PID()), stop: func() error { p.Kill(); return nil }}, nil
}

// inNamespaceOf returns the processes that share the mount namespace of one.
func inNamespaceOf(pid int) (parts []part) {
	own, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", pid))
	all, _ := os.ReadDir("/proc")
	for _, entry := range all {
		other, err := strconv.Atoi(entry.Name())
		if its, _ := os.Readlink("/proc/" + entry.Name() + "/ns/mnt"); err == nil && its != "" && its == own {
			parts = append(parts, part{entry.Name(), other})
		}
	}
	return parts
}
