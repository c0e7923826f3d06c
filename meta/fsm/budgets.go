package fsm

import "pstorage/meta/fsm/fsmpb"

// Budget is a kind of record of which the cluster can have only so many.
type Budget struct {
	Name        string // as conditions show it
	Used, Limit int
	Remedy      string
}

// Budgets counts the records that accumulate in operation. It reads tens of thousands of keys at
// most. now is the Unix time.
func Budgets(v *View, now int64) []Budget {
	count := func(b *bucket, prefix string) int { return len(keysWith(b, []byte(prefix))) }
	certified, tokens := 0, 0
	for _, n := range v.CertifiedNodes() {
		if !isForgettable(n, now) {
			certified++
		}
	}
	for _, t := range v.Tokens() {
		if t.Expires > now {
			tokens++
		}
	}
	const unused = "delete those that are no longer used"
	return []Budget{
		{"host-certificates", certified, certificateTable{v.txn}.limit(),
			"revoke retired hosts and deleted pods (list-nodes, revoke-node); each counts until its last certificate has expired"},
		{"join-tokens", tokens, maxTokens, "revoke unused tokens (revoke-token)"},
		{"api-tokens", count(v.apiTokens, ""), MaxAPITokens, "revoke expired and unused tokens (api-token revoke)"},
		{"console-accounts", count(v.cluster, consolePrefix), maxConsoleAccounts, unused},
		{"nbd-exports", count(v.exports, ""), maxExports, unused},
		{"iscsi-targets", count(v.targets, ""), MaxTargets, unused + ", or put several LUNs into one target"},
		{"chap-accounts", count(v.accounts, ""), maxAccounts, unused},
		{"host-groups", count(v.cluster, hostGroupPrefix), maxHostGroups, unused},
		{"ha-hosts", count(v.serving, ""), maxServingNodes, unused},
		{"ha-resources", count(v.resources, ""), maxResources, unused},
		{"backup-repositories", count(v.cluster, repositoryPrefix), MaxBackupRepositories, unused},
		{"backup-schedules", count(v.cluster, backupSchedulePrefix), MaxBackupSchedules, unused + ", or select several volumes in one schedule"},
		{"mirrors", len(v.Mirrors()), MaxMirrors, unused + ", or mirror a directory"},
	}
}

// SnapshotCount returns how many snapshots of a file count toward MaxSnapshots.
func SnapshotCount(v *View, file uint64, n *fsmpb.Node) int { return v.countSnapshots(file, n) }
