// Package csi tests the CSI driver without Kubernetes.
//
// # Requirements
//
// The tests use loop devices unless you specify "-csi-device nbd".
//
//   - csi-sanity: All tests pass with file systems and with raw block volumes. Two need topology or
//     a limit of volumes per node and are skipped, and one is disabled in csi-sanity itself.
//   - csi-nodes: No write fails while the driver is killed, or with NBD the data path. A frozen or
//     killed node changes nothing after its volume has moved, even when the volume is published to
//     it again.
//   - csi-full: Creating and formatting report a full cluster, and work again when space is freed.
//   - guest-csi: csi-sanity and csi-nodes pass with the kernel's NBD client.
package csi
