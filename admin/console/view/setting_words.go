package view

import "pstorage/meta/config"

// Units of settings.
const (
	percent        = "percent"
	bytesPerSecond = "bytes per second"
	cidr           = "CIDR notation"
)

// wording is how the console presents a parameter. Package config has its default and its range.
type wording struct {
	Name, Title string
	Unit        string // of a number, or the notation of a text
	zero        string // what 0 stands for, if it is special
	Explanation string
}

// settingGroups has every parameter, in the order of the page.
var settingGroups = []struct {
	title    string
	settings []wording
}{
	{"Recovery and rebalancing", []wording{
		{"mds.wd.offline_tout", "Rebuild delay", "", "",
			"How long a chunk server can be down before its replicas are rebuilt elsewhere. A standby replaces a metadata server after the same time."},
		{"mds.wd.recovery_rate", "Rebuild speed limit", bytesPerSecond, "unlimited",
			"The maximum rebuild throughput of each receiving chunk server. A limit protects client I/O, but redundancy returns later."},
		{"mds.wd.recovery_streams", "Concurrent rebuilds", "chunks", "", "How many chunks each chunk server receives at a time."},
		{"mds.wd.max_offline_cs", "Offline server limit", "servers", "unlimited",
			"Rebuilding stops if more chunk servers than this are offline. The servers of one host count as one."},
		{"mds.wd.max_offline_cs_hosts", "Offline host limit", "hosts", "unlimited", "Rebuilding stops if more hosts than this are offline."},
		{"mds.wd.rebalance", "Automatic rebalancing", "", "", "Moves replicas from fuller disks to emptier ones, such as a new disk."},
		{"mds.wd.remove_grace", "Retention of outdated replicas", "", "", "How long an outdated replica is kept after its chunk is healthy again."},
		{"mds.wd.takeover_tout", "Volume takeover delay", "", "",
			"How long a front end can be down before the metadata servers take over its volumes to reconcile their replicas."},
		{"mds.wd.maintenance_tout", "Maintenance warning", "", "never", "How long a host can be in maintenance before the cluster warns about it."},
	}},
	{"Space and placement", []wording{
		{"mds.alloc.fill_margin", "Reserved space", percent, "", "The part of each disk that is kept free. Values below 5 have no effect."},
		{"mds.alloc.headroom", "Headroom for clients", percent, "",
			"The part of each disk that background work leaves free for clients, in addition to the reserved space. With 0, that work can fill the cluster."},
		{"mds.alloc.strict_failure_domain", "Strict failure domains", "", "",
			"Keeps each replica of a chunk in a different failure domain. If this is off, replicas can share a domain when there are too few."},
		{"mds.pack.repack_percent", "Repacking threshold", percent, "",
			"An idle erasure-coded or compressed chunk is repacked when it takes this much excess space. With 0, chunks are packed even if that saves nothing."},
	}},
	{"Scrubbing", []wording{
		{"mds.wd.verify_chunks", "Scrub pace", "replicas per minute", "off", "How many replicas each chunk server verifies against their checksums."},
		{"mds.wd.verify_rate", "Scrub speed limit", bytesPerSecond, "unlimited", "The maximum scrub throughput of each chunk server."},
	}},
	{"High availability", []wording{
		{"ha.mode", "Failover policy", "", "",
			"How the host for a failover is chosen: in turn (round-robin), an idle host (spare), or the host with the lowest load (least-loaded)."},
		{"ha.max_moves", "Failover limit", "moves", "",
			"A resource that keeps failing is marked as broken after this many moves within the failover period. Failures of hosts do not count."},
		{"ha.moves_period", "Failover period", "", "", "The period over which the moves of a failing resource are counted."},
	}},
	{"Security and networks", []wording{
		{"encryption.required", "Require encrypted disks", "", "", "Refuses new servers on unencrypted disks, and reports existing ones."},
		{config.Back, "Cluster network", cidr, "", "The network for traffic between the cluster's hosts. Read docs/how-to/networks.md before you change it."},
		{config.Front, "Client networks", cidr, "", "The networks on which clients are served. Read docs/how-to/networks.md before you change them."},
	}},
}
