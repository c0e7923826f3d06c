// Package mirror tests replication and failover between two clusters in the process of the test.
package mirror
