// Package status turns what the leader observes into health conditions, metrics and events.
//
// # Design
//
// The package only reports. It proposes no commands, starts no goroutines and does not import the
// leader, which passes in values and a few functions:
//
//   - [Checks] finds the servers that are missing or failing.
//   - [Explainer] links conditions to their root causes, so that each cause is reported once.
//   - [Gauges] converts totals, conditions and the cluster's status to Prometheus metrics.
//   - [Trends] emits events as the cluster fills and rebuilds.
//
// Checks that need leases, placement or the license are in package leader, next to that state.
package status
