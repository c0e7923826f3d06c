// Package kubernetes runs the Helm chart of the CSI driver in a real Kubernetes cluster.
//
// # Requirements
//
//   - kubernetes: On two nodes with loop devices, claims are written, snapshotted, restored,
//     cloned, expanded, shared and deleted. Upgrades, also from the 0.4 chart, and a rollback pass
//     --wait, restart no data path and fail no write. A disconnected node loses its volume, both
//     after a taint and through the evictor. A wrong token, a missing nbd module and a full cluster
//     each cause one event. Pods keep their volumes through a kubelet restart, a failed expansion
//     and a new state directory. Volumes leave their node after a driver restart, beside a log
//     agent, and while frozen. A 1G snapshot restores into 1G, and nodes report a rebuilt cluster.
//   - kubernetes-guest: On a guest with the kernel's NBD client, a pod's fio verifies while the
//     driver is upgraded, the data path is replaced and killed, and the claim is snapshotted and
//     expanded. The snapshot is then restored into a larger claim.
//
// Both need root, mmdebstrap, umoci and jq, and kubernetes needs a machine on which nbd is not
// loaded, and the Git history. "-kubernetes DIR" names a directory with these files:
//
//   - bin: etcd, kube-apiserver, kube-controller-manager, kube-scheduler, kubelet, kubectl and helm
//     4.
//   - bin: containerd 1.6, containerd-shim-runc-v2, ctr, runc, and the CNI plugins loopback, ptp
//     and host-local.
//   - bin: Static builds of csi-provisioner, csi-attacher, csi-resizer, csi-snapshotter,
//     csi-node-driver-registrar and snapshot-controller.
//   - crd: The six CRDs of external-snapshotter.
//
// # DESIGN
//
// Invariant: everything runs in network namespaces without a route to the outside, and Close ends
// it. The first host runs the control plane and the pstorage servers. Each node runs containerd and
// a kubelet in further namespaces (node.sh), or in a guest. Only the controller's pods use the pod
// network, which leads to the first host.
//
// Only one goroutine at a time may use a site.
package kubernetes
