package catalog

import "time"

// Conditions of metadata servers.
var (
	LeaderChanged = define(Row{
		Code: "leader-changed", System: Journal, Severities: []Severity{Unknown, Warning}, Runbook: "troubleshooting/quorum.md", Transient: true,
		Meaning: "A new metadata leader has not yet heard from all servers and front ends, or has not checked all data. The health is unknown until it " +
			"has.",
		Remedy: "wait a few seconds. If the condition keeps returning, check the network and the load of the metadata servers",
	})
	MetadataServerDown = define(Row{
		Code: "metadata-server-down", System: Journal, Severities: []Severity{Degraded, Warning}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A metadata server is down. The cluster stops if it loses quorum. For a standby, which has no vote, this is only a warning.",
		Remedy: `start the metadata server{|s}. If a host is permanently lost, run "pstorage host remove HOST". If only a server's directory is lost, ` +
			`run "pstorage rm-mds ID", and then "pstorage join" on its host`,
		Event: Event{Escalates: time.Minute, Overdue: forgotten, Settles: restart, Ended: "{is|are} up again, or {was|were} removed"},
	})
	MetadataServerLagging = define(Row{
		Code: "metadata-server-lagging", System: Journal, Severities: []Severity{Degraded, Warning}, Runbook: "troubleshooting/metadata.md",
		Meaning: "A metadata server has been behind the leader for 3 seconds. For a server without a vote, this is only a warning.",
		Remedy:  "check the server's disk (%CTIME), load and network",
		Event:   Event{Escalates: time.Minute, Settles: restart, Ended: "{has|have} caught up"},
	})
	MetadataDiskFull = define(Row{
		Code: "metadata-disk-full", System: Journal, Severities: []Severity{Warning, Degraded}, Runbook: "troubleshooting/metadata.md",
		Meaning: "The free space of a metadata server is below both 10% and 4 GiB. The server stops when its disk is full.",
		Remedy: `free some space on the file system of the server's directory ("pstorage list-services"), or move the server with ` +
			`"pstorage disk add DEVICE --metadata"`,
		Event: Event{Level: Error, Settles: restart, Ended: "{has|have} enough free space again"},
	})
	MetadataServersTwo = define(Row{
		Code: "metadata-servers-two", System: Journal, Severities: []Severity{Warning}, Runbook: "how-to/servers.md",
		Meaning: "The cluster has two metadata servers, which are no safer than one.",
		Remedy:  `add a third one with "pstorage join" on another host, which can be a small witness`,
		Event:   Event{Level: Error, Settles: 10 * time.Minute, Ended: "the cluster no longer has two metadata servers"},
	})
	MetadataServerDuplicate = define(Row{
		Code: "metadata-server-duplicate", System: Journal, Severities: []Severity{Warning}, Runbook: "troubleshooting/cloned-server.md",
		Meaning: "A copy of a metadata server is running.",
		Remedy:  "stop the duplicate, and delete its directory",
		Event:   Event{Level: Error, Ended: "the duplicate is no longer running"},
	})
	MetadataRecovered = define(Row{
		Code: "metadata-recovered", System: Journal, Severities: []Severity{Failure, Unknown}, Runbook: "troubleshooting/quorum.md", Transient: true,
		Meaning: "After mds-recover, the cluster waits for all chunk servers to report their replicas. Volumes cannot be opened until they have.",
		Remedy:  `start the chunk servers that are down. Drop those that are permanently lost with "pstorage rm-cs -f ID"`,
		Event:   Event{Level: Error, Together: true, Ended: "the recovered metadata is reconciled, and volumes can be opened"},
	})
	RecoveryUnaccepted = define(Row{
		Code: "recovery-unaccepted", System: Journal, Severities: []Severity{Warning}, Runbook: "troubleshooting/quorum.md",
		Meaning: "The result of mds-recover has not been accepted. No space is freed, and mirrors and rebalancing are paused.",
		Remedy:  `check the doubtful volumes, and then run "pstorage accept-recovery"`,
		Event:   Event{Ended: "deletions, mirrors and rebalancing have resumed"},
	})
)
