// Package services has no code. Its subpackages are the leader's side of what runs in the front
// ends: iSCSI targets, failover, jobs and backups.
package services
