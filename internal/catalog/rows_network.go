package catalog

import "time"

const checkLink = "check the host's cable, switch port and load (ethtool, ip -s link)"

// Conditions of the network.
var (
	ClientUnreachable = define(Row{
		Code: "client-unreachable", System: Network, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "One client cannot reach chunk servers that others can.",
		Remedy:  "check the load and the network of the host, and the disks of these chunk servers",
		Event:   Event{Escalates: outage, Ended: "{reaches|reach} the chunk servers again"},
	})
	ChunkServerUnreachable = define(Row{
		Code: "chunk-server-unreachable", System: Network, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A chunk server sends heartbeats, but another host cannot connect to its data port.",
		Remedy:  "allow all traffic between the hosts, and check their routes",
		Event:   Event{Level: Error, Ended: "the data port is no longer blocked"},
	})
	NetworkSlow = define(Row{
		Code: "network-slow", System: Network, Severities: []Severity{Warning}, Runbook: "how-to/networks.md",
		Meaning: "Probes to a host have taken at least 25 ms, and ten times their best, for 3 seconds.",
		Remedy:  checkLink,
		Event:   Event{Ended: "the network latency is back to normal"},
	})
	LinkSlow = define(Row{
		Code: "link-slow", System: Network, Severities: []Severity{Warning}, Runbook: "how-to/networks.md",
		Meaning: "A link runs at half duplex, or at a fifth of the usual speed.",
		Remedy:  checkLink,
		Event:   Event{Ended: "the link speed is back to normal"},
	})
	ClockWrong = define(Row{
		Code: "clock-wrong", System: Network, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "A clock differs from the cluster median by 2 seconds or more.",
		Remedy:  "synchronize the clock (timedatectl, chronyc tracking); logs, schedules and certificates depend on it",
		Event:   Event{Settles: 2 * time.Second, Ended: "the clock is synchronized again"},
	})
	OutsideNetwork = define(Row{
		Code: "outside-network", System: Network, Severities: []Severity{Warning}, Runbook: "how-to/networks.md",
		Meaning: "A server is outside the back network, or a portal is outside the front networks.",
		Remedy: `restart the daemon with an address in net.back. For a portal, assign another address with "pstorage iscsi set -a", or add its network ` +
			"to net.front",
		Event: Event{Ended: "{is|are} within the configured networks again"},
	})
)
