// Package monitoring has no code. Its subpackages observe the cluster: its health, events, daemons,
// disks and load.
package monitoring
