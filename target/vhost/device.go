package vhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
)

// Features of virtio and of vhost.
const (
	featureSizeMax     = 1 << 1
	featureSegmentsMax = 1 << 2
	featureReadOnly    = 1 << 5
	featureBlockSize   = 1 << 6
	featureFlush       = 1 << 9
	featureTopology    = 1 << 10
	featureQueues      = 1 << 12
	featureDiscard     = 1 << 13
	featureWriteZeroes = 1 << 14
	featureLogAll      = 1 << 26
	featureAnyLayout   = 1 << 27
	featureIndirect    = 1 << 28
	featureEventIndex  = 1 << 29
	featureProtocol    = 1 << 30
	featureVersion1    = 1 << 32

	// A running guest keeps the features that it has accepted, so no release may withdraw one.
	offeredFeatures = featureSizeMax | featureSegmentsMax | featureBlockSize | featureFlush | featureTopology |
		featureQueues | featureDiscard | featureWriteZeroes | featureLogAll | featureIndirect |
		featureAnyLayout | featureEventIndex | featureProtocol | featureVersion1
)

// Features of the protocol.
const (
	protocolQueues   = 1 << 0
	protocolLogFile  = 1 << 1
	protocolReplyAck = 1 << 3
	protocolChannel  = 1 << 5
	protocolConfig   = 1 << 9
	protocolInflight = 1 << 12
	protocolSlots    = 1 << 15

	offeredProtocol = protocolQueues | protocolLogFile | protocolReplyAck | protocolChannel | protocolConfig | protocolInflight
)

const (
	// configSize is the size of the configuration space. The fields of later features are zeros.
	configSize = 256
	// featuresTimeout is how long the features wait for the volume to open. QEMU stalls meanwhile.
	featuresTimeout = 2 * time.Second
	// After a refusal, QEMU connects three more times while its guest stands still. If the refusal was
	// slow, connections within retryWindow wait only retryTimeout for the volume.
	retryWindow  = 3 * time.Second
	retryTimeout = 500 * time.Millisecond
)

// offer returns the device's features. Only an open volume shows whether its attachment is
// read-only. A guest that is not told so gets errors for its writes.
func (s *session) offer() uint64 {
	if !s.offered { // QEMU also uses this message as a barrier
		s.offered = true
		select {
		case <-s.volume.tried:
		case <-time.After(featuresTimeout):
		case <-s.retryDeadline():
		case <-s.ctx.Done():
		}
	}
	if h := s.volume.current.Load(); s.socket.export.ReadOnly || h != nil && h.readOnly {
		return offeredFeatures | featureReadOnly
	}
	return offeredFeatures
}

// retryDeadline returns a channel that ends the wait for the volume, or nil unless this connection
// follows a slow refusal.
func (s *session) retryDeadline() <-chan time.Time {
	refused := s.socket.slowRefusal.Load()
	if refused == nil || s.connected.Before(*refused) || s.connected.Sub(*refused) > retryWindow {
		return nil
	}
	return time.After(time.Until(s.connected.Add(retryTimeout)))
}

func (s *session) setFeatures(features uint64) error {
	if unknown := features &^ (offeredFeatures | featureReadOnly); unknown != 0 {
		return fmt.Errorf("%w: features %#x were not offered", errProtocol, unknown)
	}
	return s.change(func() error {
		s.features.Store(features)
		s.dirty.enabled = features&featureLogAll != 0
		return nil
	})
}

// getConfig returns a part of the configuration space. A hypervisor that starts asks for it, and so
// fails if the volume cannot be opened.
func (s *session) getConfig(m *message) ([]byte, error) {
	offset, length := uint64(m.u32(0)), uint64(m.u32(4))
	if offset+length > configSize {
		return nil, fmt.Errorf("%w: %d bytes of configuration at offset %d", errProtocol, length, offset)
	}
	select {
	case <-s.volume.tried:
	case <-s.retryDeadline():
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
	size := s.volume.size()
	err := s.change(func() error {
		if size = cmp.Or(size, s.knownSize); size == 0 {
			if time.Since(s.connected) >= featuresTimeout {
				s.socket.slowRefusal.Store(new(time.Now()))
			}
			return errors.New("the volume cannot be opened")
		}
		s.knownSize = size
		s.mergeHeader()
		return nil
	})
	return append(m.payload[:12:12], configSpace(size)[offset:offset+length]...), err
}

// refuseConfig answers a write to the configuration space, which has no writable field. QEMU passes
// on a guest's write to the cache mode although that feature was not offered.
func (s *session) refuseConfig(m *message) (reply []byte) {
	s.socket.warn("vhost: refused a write to the read-only device configuration", "offset", m.u32(0))
	if m.flags&flagNeedReply == 0 {
		return nil
	}
	return number(1)
}

// configSpace returns struct virtio_blk_config.
func configSpace(size int64) []byte {
	const sectorsPerBlock = block.Size / block.SectorSize
	b := make([]byte, configSize)
	le.PutUint64(b, uint64(size/block.SectorSize))  // capacity
	le.PutUint32(b[8:], segmentBytes)               // size_max
	le.PutUint32(b[12:], segmentsPerRequest)        // seg_max
	le.PutUint32(b[20:], block.SectorSize)          // blk_size
	b[24] = 3                                       // physical_block_exp
	le.PutUint16(b[26:], sectorsPerBlock)           // min_io_size
	b[32] = 1                                       // writeback
	le.PutUint16(b[34:], maxQueues)                 // num_queues
	le.PutUint32(b[36:], maxRange/block.SectorSize) // max_discard_sectors
	le.PutUint32(b[40:], 1)                         // max_discard_seg
	le.PutUint32(b[44:], sectorsPerBlock)           // discard_sector_alignment
	le.PutUint32(b[48:], maxRange/block.SectorSize) // max_write_zeroes_sectors
	le.PutUint32(b[52:], 1)                         // max_write_zeroes_seg
	b[56] = 1                                       // write_zeroes_may_unmap
	return b
}

// announceSize has the hypervisor read the configuration again if the size has changed. The
// protocol forbids that while the device is stopped. The caller is within change.
func (s *session) announceSize(size int64) {
	changed := size != 0 && size != s.knownSize && size != s.announced
	if !changed || s.running == 0 || s.channel < 0 {
		return
	}
	if unix.Send(s.channel, encode(backendConfigChange, 0, nil), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) == nil {
		s.announced = size
	}
}
