// Package embedded runs a whole cluster in one process, with its data in one directory: a metadata
// server, chunk servers and the front ends. `pstorage up` runs it.
//
// # Format of the directory
//
//	lock        locked while a process serves the folder
//	up.log      the log of `pstorage up`; up.log.1 is the previous part
//	mds/        the metadata server
//	cs1/ ...    the chunk servers
//	client/     the identity of the front ends' client
//	volumes     there once the first volumes have been made
//
// # DESIGN
//
// Invariant: the directory is complete whenever a start is interrupted. A part that takes several
// steps is made under a name that ends in .new, and renamed when it is complete. A start removes
// whatever has such a name. `volumes` is made last. So the first volumes are always made
// completely, if necessary by the next start.
//
// Parts start bottom up (metadata, chunk servers, front ends) and end top down. Goroutines: only
// those that start or close the chunk servers concurrently.
package embedded

import (
	"io"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/cs/smart"
	"pstorage/meta/discovery"
	"pstorage/target/iscsi"
	"pstorage/target/nbd"
)

// ClusterName is the name of clusters made here.
const ClusterName = discovery.LocalCluster

// MaxServers limits the chunk servers in one process.
const MaxServers = 64

// Config says what to run.
type Config struct {
	Dir     string // created if it does not exist; the caller has locked it
	Servers int    // number of chunk servers; a folder with more keeps them
	// Replicas sets the number of copies for all volumes without a setting of their own. If Norm is 0
	// the setting stays as it is; a new directory gets one copy per chunk server, and at most
	// three.
	Replicas  Replicas
	ChunkSize uint64 // of new volumes; 0: as it is
	Volumes   []Volume
	// DefaultVolumes are made in a new directory if Volumes is empty.
	DefaultVolumes []Volume

	// Host is this machine's name. The iSCSI targets that are registered for it are served, in
	// addition to a target for each volume at ISCSI. If it is empty, none are.
	Host   string
	HostID string // its identity; empty: it has none

	MDS             string        // address
	NBD, ISCSI      []string      // addresses; none: not served
	NBDTLS          nbd.TLS       // how NBD is encrypted
	OnlyExports     bool          // NBD serves registered exports only
	LikeLUN         iscsi.LUN     // properties of the volumes' iSCSI LUNs
	RoomWait        time.Duration // how long writes wait for space in a full cluster before they fail
	WaitForSpace    bool          // NBD clients that cannot handle ENOSPC wait without a limit
	InsecureNetwork bool
	Report          func(io.Writer) error // writes the process's report about itself
	Version         string                // of the program, as stat shows it
	Logger          *slog.Logger
	Disks           *smart.Monitor // watches the disks that Dir is on; may be nil
	Registry        prometheus.Registerer
}

// Replicas is the number of copies, and the least number with which writes continue.
type Replicas struct{ Norm, Min uint32 }

// Volume is a volume to make if it does not exist.
type Volume struct {
	Name string
	Size uint64
}
