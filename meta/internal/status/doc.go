// Package status turns what the leader observes into the cluster's status, health conditions,
// metrics and events.
//
// # Design
//
// The package only reports. It proposes no commands, and sees the leader only through [Leader] and
// the functions in [Checks]. A [Monitor] combines its parts:
//
//   - [Checks] finds the servers that are missing or failing.
//   - The surveyor judges chunks and volumes, in the background if there are many.
//   - [Clients] has what clients report, and [Space] computes how much data fits.
//   - [Explainer] links conditions to their root causes, so that each cause is reported once.
//   - [Gauges] converts totals, conditions and the cluster's status to Prometheus metrics.
//   - [Trends] emits events as the cluster fills and rebuilds.
//
// Other subjects, such as the license, add their own conditions with [Monitor.Watch].
package status
