package catalog

// ChunksOutdated accompanies ChunksOffline.
var ChunksOutdated = define(Row{
	Code: "chunks-outdated", System: Volumes, Severities: []Severity{Failure}, Runbook: "troubleshooting/lost-chunks.md",
	Meaning: "All current replicas of some chunks are unavailable, but a replica that was dropped earlier is left. " +
		"It has the older snapshots, and the volume's data as of that time.",
	Remedy: `start the chunk servers that are down. If that is impossible, "pstorage recover-outdated VOLUME" continues with the older data`,
	Event:  Event{Level: Error, Settles: recovering, Together: true, Ended: "no chunk depends on an outdated replica any longer"},
})
