// Package mirror tests replication and failover between two clusters.
package mirror
