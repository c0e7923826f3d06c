package catalog

import "time"

// Conditions of targets and high availability.
var (
	TargetDown = define(Row{
		Code: "target-down", System: Serving, Severities: []Severity{Blocked}, Runbook: "how-to/iscsi.md",
		Meaning: "A target is not being served.",
		Remedy:  `start targetd on the host or fix the reported cause, or move the target to another host with "pstorage iscsi move"`,
		Event:   Event{Level: Error, Settles: restart, Ended: "{is|are} available again"},
	})
	TargetPortalDown = define(Row{
		Code: "target-portal-down", System: Serving, Severities: []Severity{Degraded}, Runbook: "how-to/iscsi.md",
		Meaning: "Some portals of a target are not being served.",
		Remedy:  `fix the reported cause, or change the portals with "pstorage iscsi set -a"`,
		Event:   Event{Escalates: outage, Settles: restart, Ended: "all portals are up again"},
	})
	TargetLUNDown = define(Row{
		Code: "target-lun-down", System: Serving, Severities: []Severity{Blocked}, Runbook: "how-to/iscsi.md",
		Meaning: "A running target cannot serve a LUN to its initiators.",
		Remedy:  `fix the reported cause. To repair a ploop disk, remove its LUN first; "pstorage iscsi list -t" names the disk`,
		Event:   Event{Level: Error, Settles: restart, Ended: "{serves|serve} all LUNs again"},
	})
	TargetStandbyDown = define(Row{
		Code: "target-standby-down", System: Serving, Severities: []Severity{Degraded}, Runbook: "how-to/iscsi-paths.md",
		Meaning: "A target with paths through several hosts has lost standby paths.",
		Remedy:  `fix the cause, or remove the portals with "pstorage iscsi set -a"`,
		Event:   Event{Escalates: outage, Settles: restart, Ended: "all standby paths work again"},
	})
	TargetNoActivePath = define(Row{
		Code: "target-no-active-path", System: Serving, Severities: []Severity{Degraded}, Runbook: "how-to/iscsi-paths.md",
		Meaning: "Initiators have only standby paths to a target.",
		Remedy:  `log in to all portals, check the network to the target's host, or move the target with "pstorage shaman move-to"`,
		Event:   Event{Escalates: outage, Settles: restart, Ended: "all initiators have an active path"},
	})
	TargetNoFailover = define(Row{
		Code: "target-no-failover", System: Serving, Severities: []Severity{Warning}, Runbook: "how-to/iscsi-paths.md",
		Meaning: "A target has a path through a host that does not take part in high availability.",
		Remedy:  `run "pstorage shaman join" there`,
		Event:   Event{Settles: restart, Ended: "it can fail over between all of its hosts"},
	})
	VersionTooOld = define(Row{
		Code: "version-too-old", System: Serving, Severities: []Severity{Warning}, Runbook: "how-to/upgrade.md",
		Meaning: "A daemon, mount or other client is older than version 0.6, so the cluster refuses it.",
		Remedy:  "install the cluster's version on that host, and restart or remount the programs",
		Event:   Event{Level: Error, Ended: "no program that is too old is running any longer"},
	})
	HANodeSilent = define(Row{
		Code: "ha-node-silent", System: Serving, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A host does not send the heartbeats of high availability. Its resources fail over where possible.",
		Remedy:  `start pstorage-targetd on the host. If the host is permanently lost, run "pstorage host remove HOST"`,
		Event:   Event{Escalates: outage, Settles: 3 * time.Second, Ended: "{is|are} up again, or {was|were} removed"},
	})
	HANodeIsolated = define(Row{
		Code: "ha-node-isolated", System: Serving, Severities: []Severity{Degraded, Warning}, Runbook: "troubleshooting/partition.md",
		Meaning: "A host is cut off from one of its networks, or has no address in a network of a resource.",
		Remedy:  "check the cable, the switch port and its VLAN, and the host's addresses, routes, firewall and MTU",
		Event:   Event{Escalates: outage, Ended: "{has|have} network connectivity again"},
	})
	HANetworkSilent = define(Row{
		Code: "ha-network-silent", System: Serving, Severities: []Severity{Warning}, Runbook: "troubleshooting/partition.md",
		Meaning: "No host gets a response from another in a client network.",
		Remedy:  "check the switch and the VLAN, and allow ARP and neighbor discovery between the hosts",
		Event:   Event{Escalates: outage, Settles: restart, Ended: "{gets|get} responses again"},
	})
	HANoFailover = define(Row{
		Code: "ha-no-failover", System: Serving, Severities: []Severity{Warning}, Runbook: "how-to/ha.md",
		Meaning: "No other host has a link to a resource's network.",
		Remedy:  "check the links and addresses of the other hosts",
		Event:   Event{Escalates: outage, Settles: restart, Ended: "can fail over again"},
	})
	HAAddressDown = define(Row{
		Code: "ha-address-down", System: Serving, Severities: []Severity{Degraded}, Runbook: "how-to/ha.md",
		Meaning: "A resource is served on only some of its networks.",
		Remedy:  "check the switch and the cables; the address returns automatically",
		Event:   Event{Escalates: outage, Settles: restart, Ended: "no longer {lacks|lack} an address"},
	})
	HAAddressConflict = define(Row{
		Code: "ha-address-conflict", System: Serving, Severities: []Severity{Degraded}, Runbook: "how-to/ha.md",
		Meaning: "Another host also has the address of a resource.",
		Remedy:  "remove the address from the network configuration of the other host",
		Event:   Event{Level: Error, Ended: "no longer {has|have} an address conflict"},
	})
	HANodeUnapproved = define(Row{
		Code: "ha-node-unapproved", System: Serving, Severities: []Severity{Warning}, Runbook: "how-to/ha.md",
		Meaning: "A host needs approval to receive CHAP secrets.",
		Remedy:  `on a host with the admin role, run "pstorage shaman set-roles ROLES -N HOST"`,
		Event:   Event{Ended: "{is|are} no longer awaiting approval"},
	})
	HAVolumeShared = define(Row{
		Code: "ha-volume-shared", System: Serving, Severities: []Severity{Warning}, Runbook: "how-to/ha.md",
		Meaning: "Resources share a volume, but only one host at a time can open it.",
		Remedy:  "keep the volume in one resource, and give the others a snapshot or a clone",
		Event:   Event{Ended: "{is|are} no longer sharing a volume"},
	})
	HAResourceBroken = define(Row{
		Code: "ha-resource-broken", System: Serving, Severities: []Severity{Blocked},
		Runbook: "troubleshooting/problems.md#resource-failed-over-or-is-not-served",
		Meaning: "A resource keeps failing, and is retried with pauses of up to a minute.",
		Remedy:  `fix the cause. The resource is retried automatically, or at once by "pstorage shaman cleanup-broken"`,
		Event:   Event{Level: Error, Ended: "{is|are} no longer broken"},
	})
	HAResourceWaiting = define(Row{
		Code: "ha-resource-waiting", System: Serving, Severities: []Severity{Blocked}, Transient: true,
		Runbook: "troubleshooting/problems.md#resource-failed-over-or-is-not-served",
		Meaning: "No host can currently serve a resource.",
		Remedy: `start or repair an eligible host, or make another one eligible with "pstorage shaman join", "pstorage shaman undrain" or ` +
			`"pstorage shaman set-roles"`,
		Event: Event{Level: Error, Settles: restart, Ended: "{has|have} been assigned to a node"},
	})
	HostDuplicate = define(Row{
		Code: "host-duplicate", System: Serving, Severities: []Severity{Warning}, Runbook: "troubleshooting/cloned-server.md",
		Meaning: "Two hosts share a name or an identity.",
		Remedy:  `rename one of the hosts, or run "pstorage host-id --new" on the clone`,
		Event:   Event{Level: Error, Ended: "the duplicate is no longer running"},
	})
)
