// Package monitoring tests the alert rules and the dashboard in docs with the real Prometheus: on
// series that are made up, and on a cluster of processes.
package monitoring
