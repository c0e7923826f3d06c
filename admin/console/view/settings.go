package view

import (
	"maps"
	"slices"

	"pstorage/meta/config"
)

// Setting is a cluster parameter with its current value.
type Setting struct{ Name, Description, Value, Default string }

var descriptions = map[string]string{
	"encryption.required":             "Set to 1 to refuse new servers on unencrypted disks, and to report existing ones.",
	"ha.max_moves":                    "Number of moves of a failing resource within ha.moves_period after which it is marked as broken.",
	"ha.mode":                         "Policy for choosing a failover host: round-robin, spare, or least-loaded.",
	"ha.moves_period":                 "Period over which the failovers of a resource are counted.",
	"mds.alloc.fill_margin":           "Percentage of each disk that is kept free. Values below 5 have no effect.",
	"mds.alloc.headroom":              "Percentage of each disk that background work leaves free for clients. 0 lets that work fill the cluster.",
	"mds.alloc.strict_failure_domain": "Set to 0 to let replicas share a failure domain when there are too few domains.",
	"mds.pack.repack_percent":         "Percentage of excess space at which an idle chunk is repacked. 0 packs chunks even if that saves nothing.",
	"mds.wd.maintenance_tout":         "How long a host can be in maintenance before the cluster warns about it.",
	"mds.wd.max_offline_cs":           "Rebuilding stops if more chunk servers are offline, counting one per host. 0 means no limit.",
	"mds.wd.max_offline_cs_hosts":     "Rebuilding stops if more than this number of hosts are offline. 0 means no limit.",
	"mds.wd.offline_tout":             "How long a chunk server can be down before its replicas are rebuilt elsewhere.",
	"mds.wd.rebalance":                "Set to 0 to disable automatic rebalancing.",
	"mds.wd.recovery_rate":            "Maximum rebuild throughput per chunk server, in bytes per second. 0 means no limit.",
	"mds.wd.recovery_streams":         "Maximum number of concurrent rebuilds per chunk server.",
	"mds.wd.remove_grace":             "How long an outdated replica is retained after its chunk is healthy again.",
	"mds.wd.takeover_tout":            "How long a front end can be down before the metadata servers take over its volumes.",
	"mds.wd.verify_chunks":            "Number of replicas that each chunk server scrubs per minute. 0 disables scrubbing.",
	"mds.wd.verify_rate":              "Maximum scrub throughput per chunk server, in bytes per second. 0 means no limit.",
	config.Back:                       "Network for traffic between cluster hosts, in CIDR notation.",
	config.Front:                      "Networks on which clients are served.",
}

// Describe returns the description of a parameter; empty if this version does not know it.
func Describe(parameter string) string { return descriptions[parameter] }

// Settings returns the parameters that the leader reports, sorted by name.
func Settings(values map[string]string) (all []Setting) {
	defaults := config.All(nil)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all = append(all, Setting{name, Describe(name), values[name], defaults[name]})
	}
	return all
}
