// Package mirror tests the commands for replication and failover with real daemons.
package mirror
