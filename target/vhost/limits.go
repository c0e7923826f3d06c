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

	// maxRegions is the protocol's limit without memory slots, and maxSlots is the advertised limit
	// with them. QEMU does not reconnect to a release that lowers it.
	maxRegions = 8
	maxSlots   = 256
	// maxMemory limits the guest memory of one connection.
	maxMemory = 8 << 40
	// maxMappings leaves a part of the default vm.max_map_count to the runtime, which dies without it.
	maxMappings = 48 << 10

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
