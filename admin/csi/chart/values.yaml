# See docs/how-to/kubernetes.md.

cluster:
  # The name of the pstorage cluster. Required.
  name: ""
  # The HOST[:PORT] addresses of the metadata servers. If empty, they are discovered by name.
  metadataServers: []
  # An existing Secret with reusable join tokens under the keys "controller" (role admin) and
  # "node" (role client).
  tokenSecret: pstorage-join

# The image that "make image" builds. The repository and the tag are required.
image:
  repository: ""
  tag: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []
logLevel: info

sidecars:
  provisioner: registry.k8s.io/sig-storage/csi-provisioner:v6.4.1
  attacher: registry.k8s.io/sig-storage/csi-attacher:v4.13.1
  resizer: registry.k8s.io/sig-storage/csi-resizer:v2.3.1
  snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.7.1
  registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.18.1
  resources:
    requests: {cpu: 10m, memory: 32Mi}

controller:
  # A second replica can detach the volumes of a dead node that ran the first.
  replicas: 2
  # Enable this if the pod network cannot reach the metadata servers and chunk servers. Each
  # replica then needs a node of its own.
  hostNetwork: false
  nodeSelector: {}
  tolerations: []
  resources:
    requests: {cpu: 10m, memory: 64Mi}

# The placement and the directories apply to both DaemonSets.
node:
  kubeletDirectory: /var/lib/kubelet
  # This directory holds the node's identity and certificate. After changing it, drain each node
  # before you delete its data path pod.
  stateDirectory: /var/lib/pstorage-csi
  nodeSelector: {}
  tolerations:
    - operator: Exists
  resources:
    requests: {cpu: 10m, memory: 64Mi}

dataPath:
  # "loop" needs no kernel module, but its volumes fail when the pod restarts. Use it only for tests.
  device: nbd
  # The host's kernel modules, from which the pod loads nbd. If empty, the host must load it.
  modulesDirectory: /lib/modules
  # Hide volumes from the node's udev and LVM, which would activate the volume groups of guests.
  # This adds a rule to /run/udev and a filter to /etc/lvm.
  hideDevices: true
  # The TCP port at which nodes that share a volume reach each other. 0 selects a free port.
  forwardPort: 0
  # All I/O of a node passes through this pod, so set no limits. At a memory limit, the pod would
  # stall or be killed just when the node needs it to write back pages.
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# The evictor force-deletes pods that use pstorage volumes on unreachable nodes, so that they start
# elsewhere. Its two pods use the nodeSelector and the tolerations of the controller.
evictor:
  enabled: false
  # How long to wait after Kubernetes has marked a node as unreachable.
  delaySeconds: 10
  resources:
    requests: {cpu: 10m, memory: 64Mi}

# Each key is the name of a StorageClass. Set a key to null to omit that class.
storageClasses:
  pstorage:
    default: false
    fsType: ext4
    reclaimPolicy: Delete
    # The driver mounts with "discard", so that deleted files free space. "nodiscard" turns that off.
    mountOptions: []
    parameters: {}

# Snapshots require the snapshot controller and its CRDs. The classes are created only if the
# cluster has their CRDs.
snapshots:
  enabled: true
  className: pstorage
  deletionPolicy: Delete
