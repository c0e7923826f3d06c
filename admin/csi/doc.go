// Package csi is a driver for the Container Storage Interface, through which Kubernetes and other
// container orchestrators provision and mount volumes. It does not use any orchestrator's API.
//
// # DESIGN
//
// The driver keeps no state. The controller service stores what it knows in the labels and
// attachments of volumes, and the node service asks the kernel and the data path (package
// datapath). So any call can be repeated after a crash, and several controllers can run at once.
//
// The ID of a volume or snapshot is its UUID, which is derived from the name in the request. The
// metadata servers therefore recognize a repeated creation.
//
// Publishing a volume attaches the node's host, and unpublishing detaches it by force. A device is
// bound to the generation of the attachment for which it was mapped. It stays dead when the volume
// is later published to the same node again.
//
// Invariants:
//   - A volume is formatted only while it has the label unformatted. The driver sets that label
//     only at creation, and removes it before the volume is first used (format.go).
//   - A file system that has failed is never published (failure.go).
//   - No data passes through the driver, so its restart interrupts no I/O.
//   - One call at a time changes an object. A concurrent call fails with ABORTED.
package csi
