package vhost

import "pstorage/blockstore/block"

const (
	// maxConnections and maxSocketConnections limit the connections of a server and of one socket.
	// A migration within a host needs two.
	maxConnections       = 4096
	maxSocketConnections = 16

	// maxQueues is what the protocol can address. QEMU asks for one queue for each processor.
	maxQueues = 256
	// maxQueueSize is the limit of virtio. The protocol cannot announce a lower one.
	maxQueueSize = 32768

	// maxRegions and maxMemory limit the guest memory of one connection. More regions would need
	// memory slots, which QEMU does not send again after a silent reconnection (control.go).
	maxRegions = 8
	maxMemory  = 8 << 40

	// maxDescriptors is the longest chain, unless the ring has more entries.
	maxDescriptors = 1024
	// segmentsPerRequest and segmentBytes are advertised to the guest. Such a request fits into
	// QEMU's default queue of 128 descriptors, and into maxTransfer.
	segmentsPerRequest = 126
	segmentBytes       = 256 << 10
	maxTransfer        = block.MaxTransfer
	// maxRequest is the limit of virtio for a guest that ignores the advertised ones, as OVMF does.
	maxRequest = 1 << 32
	// maxRange is the longest range of a discard or of a request to write zeros.
	maxRange = 1 << 30

	// connectionBytes and totalBytes limit the buffers of requests in flight (budget).
	connectionBytes = 64 << 20
	totalBytes      = 512 << 20
	// batchBytes is the amount of data at which a batch is submitted.
	batchBytes = 1 << 20
)
