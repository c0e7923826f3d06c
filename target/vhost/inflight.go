package vhost

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// The hypervisor keeps the inflight region while this process restarts, and discards it when the
// guest resets the device. It does not interpret the region, and does not migrate it. Later
// releases must be able to read it.
//
//	header  8 size that the hypervisor knows  16 volume ID  8 volume contents  32 zeros
//	queue   2 state  2 used index  60 zeros  n * (8 sequence number), padded to 64 bytes
//
// The header is followed by a record for each queue with the n that the hypervisor has asked for,
// and then by one for each queue with n = 1,024. A ring uses its second record only if it
// does not fit the first: some builds of QEMU let the guest choose a larger ring. Regions that
// version 0.4 has created lack the second records.
//
// The state is 1 while the queue runs, and otherwise 0. Each descriptor has a sequence number,
// which is 0 unless it is the head of a request in flight. The used index is the position in the
// used ring up to which the sequence numbers of answered requests have been cleared.
const (
	inflightHeaderSize  = 64
	recordHeaderSize    = 64
	secondRecordEntries = 1024 // the largest ring of QEMU

	recordStopped = 0
	recordRunning = 1
)

var errRecord = errors.New("the inflight region does not match the ring")

// inflight is the inflight region. The zero value stands for a hypervisor that provides none.
type inflight struct {
	mapping
	queues, queueSize int
}

// describeInflight returns an unmapped region with the dimensions in a message.
func describeInflight(m *message) (inflight, error) {
	f := inflight{queues: int(m.u16(16)), queueSize: int(m.u16(18))}
	if f.queues == 0 || f.queues > maxQueues || f.queueSize == 0 || f.queueSize > maxQueueSize {
		return f, fmt.Errorf("%w: an inflight region for %d queues of size %d", errProtocol, f.queues, f.queueSize)
	}
	return f, nil
}

func recordSize(entries int) int { return recordHeaderSize + (8*entries+63)/64*64 }

// minimumSize returns the size of the region without the records for large rings.
func (f *inflight) minimumSize() uint64 {
	return uint64(inflightHeaderSize + f.queues*recordSize(f.queueSize))
}

func (f *inflight) size() uint64 {
	return f.minimumSize() + uint64(f.queues*recordSize(secondRecordEntries))
}

// create returns a file for a new region.
func (f *inflight) create() (int, error) {
	fd, err := unix.MemfdCreate("pstorage-inflight", unix.MFD_CLOEXEC)
	if err != nil {
		return -1, err
	}
	if err := unix.Ftruncate(fd, int64(f.size())); err != nil {
		closeFiles(fd)
		return -1, err
	}
	return fd, nil
}

// header returns what an earlier connection of the hypervisor has noted, or zeros.
func (f *inflight) header() (size int64, id identity) {
	if f.data == nil {
		return 0, id
	}
	return int64(le.Uint64(f.data)), identity{[16]byte(f.data[8:]), le.Uint64(f.data[24:])}
}

func (f *inflight) setHeader(size int64, id identity) {
	if f.data != nil {
		le.PutUint64(f.data, uint64(size))
		copy(f.data[8:], id.volume[:])
		le.PutUint64(f.data[24:], id.contents)
	}
}

// record returns the part of the region for a queue. Without a region, that is private memory.
func (f *inflight) record(queue int, size uint16) (record, error) {
	if f.data == nil {
		return make(record, recordHeaderSize+8*int(size)), nil
	}
	start := inflightHeaderSize + queue*recordSize(f.queueSize)
	if int(size) > f.queueSize {
		start = int(f.minimumSize()) + queue*recordSize(secondRecordEntries)
	}
	end := start + recordHeaderSize + 8*int(size)
	if queue >= f.queues || int(size) > max(f.queueSize, secondRecordEntries) || end > len(f.data) {
		return nil, errRecord
	}
	return record(f.data[start:end]), nil
}

// record lists the requests of one queue that are in flight.
type record []byte

func (r record) state() uint16             { return le.Uint16(r) }
func (r record) setState(state uint16)     { le.PutUint16(r, state) }
func (r record) setUsedIndex(index uint16) { le.PutUint16(r[2:], index) }

func (r record) sequence(head uint16) uint64 { return le.Uint64(r[recordHeaderSize+8*int(head):]) }

func (r record) setSequence(head uint16, sequence uint64) {
	le.PutUint64(r[recordHeaderSize+8*int(head):], sequence)
}

// begin starts an empty record. After a migration, the used index is not 0.
func (r record) begin(used uint16) {
	clear(r[recordHeaderSize:])
	r.setUsedIndex(used)
	r.setState(recordRunning)
}

// ticket identifies a request of a queue.
type ticket struct {
	head     uint16
	sequence uint64 // rises in the order of the available ring; never 0
}

func (t ticket) compare(other ticket) int { return cmp.Compare(t.sequence, other.sequence) }

// unanswered returns the requests that an earlier process has left, the oldest first. That process
// may have ended between publishing a batch and clearing its sequence numbers.
func (r record) unanswered(ring *ring, used uint16) (tickets []ticket, err error) {
	cleared := le.Uint16(r[2:])
	if r.state() != recordRunning || used-cleared > ring.size {
		return nil, errRecord
	}
	for ; cleared != used; cleared++ {
		head := ring.usedHead(cleared)
		if head >= uint32(ring.size) {
			return nil, errRecord
		}
		r.setSequence(uint16(head), 0)
	}
	r.setUsedIndex(used)
	for head := range ring.size {
		if sequence := r.sequence(head); sequence != 0 {
			tickets = append(tickets, ticket{head, sequence})
		}
	}
	slices.SortFunc(tickets, ticket.compare)
	return tickets, nil
}
