package discovery

import (
	"os"
	"path/filepath"
)

// RootVariable names the environment variable with the prefix of all folders. With it, many nodes
// can run on one machine.
const RootVariable = "PSTORAGE_ROOT"

// Layout is the set of folders of one cluster on one node.
type Layout struct {
	Cluster string
	Root    string // the prefix of all folders
	Etc     string // ROOT/etc/pstorage/clusters/CLUSTER: configuration
	Lib     string // ROOT/var/lib/pstorage/CLUSTER: state
	Log     string // ROOT/var/log/pstorage/CLUSTER
	Run     string // ROOT/run/pstorage/CLUSTER: sockets, process ids
}

// Root returns the prefix of all folders: that of the environment variable, or else "/".
func Root() string {
	if r := os.Getenv(RootVariable); r != "" {
		return r
	}
	return "/"
}

// Paths returns the folders of the cluster under root; an empty root means Root(). It does not
// create them.
func Paths(root, cluster string) Layout {
	if root == "" {
		root = Root()
	}
	return Layout{
		Cluster: cluster,
		Root:    root,
		Etc:     filepath.Join(root, "etc/pstorage/clusters", cluster),
		Lib:     filepath.Join(root, "var/lib/pstorage", cluster),
		Log:     filepath.Join(root, "var/log/pstorage", cluster),
		Run:     filepath.Join(root, "run/pstorage", cluster),
	}
}

// Location is the file with this machine's location: room.row.rack.
func (l Layout) Location() string { return l.ofMachine("location") }

// HostID is the file with the name of this machine in its clusters. Without it, that is the host's
// name.
func (l Layout) HostID() string { return l.ofMachine("host_id") }

// ofMachine returns a file that is common to all clusters: ROOT/etc/pstorage/NAME.
func (l Layout) ofMachine(name string) string {
	clusters := l.Etc
	if l.Cluster != "" {
		clusters = filepath.Dir(l.Etc)
	}
	return filepath.Join(filepath.Dir(clusters), name)
}

// resolvConf is the file that lists the name servers.
func (l Layout) resolvConf() string { return filepath.Join(l.Root, "etc/resolv.conf") }

// isMachine tells whether the folders are the machine's own, and not those of one of several nodes
// on it.
func (l Layout) isMachine() bool { return filepath.Clean(l.Root) == "/" }

// BootstrapList is the file that lists the cluster's metadata servers.
func (l Layout) BootstrapList() string { return filepath.Join(l.Etc, "bs.list") }

// Networks is the file with the cluster's networks, as the cluster itself named them last (package
// networks).
func (l Layout) Networks() string { return filepath.Join(l.Lib, "networks.json") }

// Addresses is the file with the addresses that this host has chosen (package networks). It is
// empty for a cluster without a name.
func (l Layout) Addresses() string {
	if l.Cluster == "" {
		return ""
	}
	return filepath.Join(l.Lib, "addresses.json")
}

// LearnedList is the file with the metadata servers' client addresses that the cluster itself named
// last.
func (l Layout) LearnedList() string { return filepath.Join(l.Lib, "mds.learned") }
