// Package vhosttest plays a hypervisor and its guest's virtio-blk driver, for tests and benchmarks
// of vhost-user-blk servers. It shares no code with the server, and also works with
// qemu-storage-daemon.
package vhosttest

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

var le = binary.LittleEndian

// Features of the device.
const (
	FeatureReadOnly   = 1 << 5
	FeatureFlush      = 1 << 9
	FeatureEventIndex = 1 << 29

	featureLogAll = 1 << 26
	// wantedFeatures also has queues, discard, write zeroes, indirect descriptors, protocol
	// features and virtio 1.
	wantedFeatures = FeatureReadOnly | FeatureFlush | FeatureEventIndex | 1<<12 | 1<<13 | 1<<14 | 1<<28 | 1<<30 | 1<<32
)

// Features of the protocol.
const (
	protocolChannel  = 1 << 5
	protocolInflight = 1 << 12
	protocolSlots    = 1 << 15
	// wantedProtocol also has queues, the log, acknowledgments and the configuration space.
	wantedProtocol = protocolChannel | protocolInflight | 1<<0 | 1<<1 | 1<<3 | 1<<9
)

// Types of messages.
const (
	getFeatures, setFeatures, setOwner, setMemTable, setLogBase = 1, 2, 3, 5, 6
	setVringNum, setVringAddr, setVringBase, getVringBase       = 8, 9, 10, 11
	setVringKick, setVringCall, getProtocol, setProtocol        = 12, 13, 15, 16
	setVringEnable, setChannel, getConfig                       = 18, 21, 24
	getInflight, setInflight                                    = 31, 32
	addRegion, removeRegion                                     = 37, 38
)

const (
	// PageSize is the unit of the dirty log.
	PageSize = 4096
	// Timeout limits each wait for the server.
	Timeout = 30 * time.Second
	// userBase is the pretended address of guest memory in the hypervisor.
	userBase = 0x7f00_0000_0000
)

// Options describe a guest. Zero values select the defaults.
type Options struct {
	Queues    int    // 1
	QueueSize int    // 128
	SlotBytes int    // the largest request, a multiple of PageSize; 64 KiB
	Without   uint64 // features that the guest does not accept

	InflightSize int // the queue size in the request for an inflight region; QueueSize
}

// Guest is a guest with one disk. Its memory and queues outlive connections. Each queue may be used
// by a goroutine of its own.
type Guest struct {
	Queues   []*Queue
	Memory   []byte // index is the guest address
	Features uint64 // accepted at the last connection

	options  Options
	memory   *os.File
	conn     *net.UnixConn
	protocol uint64
	channel  *os.File
	inflight *os.File
	region   []byte // description of the inflight region
	log      []byte // nil: pages are not logged
}

// New returns a guest that is not connected.
func New(o Options) (g *Guest, err error) {
	o.Queues, o.QueueSize, o.SlotBytes = cmp.Or(o.Queues, 1), cmp.Or(o.QueueSize, 128), cmp.Or(o.SlotBytes, 64<<10)
	g = &Guest{options: o}
	if g.memory, g.Memory, err = sharedMemory(o.Queues * o.queueBytes()); err != nil {
		return nil, err
	}
	for i := range o.Queues {
		q, err := newQueue(g, i)
		if err != nil {
			return nil, errors.Join(err, g.Close())
		}
		g.Queues = append(g.Queues, q)
	}
	return g, nil
}

func sharedMemory(size int) (*os.File, []byte, error) {
	fd, err := unix.MemfdCreate("guest", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}
	file := os.NewFile(uintptr(fd), "guest")
	var data []byte
	if err = file.Truncate(int64(size)); err == nil {
		data, err = unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, data, nil
}

// DialSilently connects without a handshake, as QEMU 7.2 does for a paused guest.
func (g *Guest) DialSilently(path string) (err error) {
	g.Disconnect()
	g.conn, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	return err
}

// Dial connects and negotiates features, but leaves the device stopped.
func (g *Guest) Dial(path string) error {
	if err := g.DialSilently(path); err != nil {
		return err
	}
	features, err := g.number(getFeatures)
	if err != nil {
		return err
	}
	protocol, err := g.number(getProtocol)
	if err != nil {
		return err
	}
	g.Features, g.protocol = features&wantedFeatures&^g.options.Without, protocol&wantedProtocol
	if err := errors.Join(g.write(setProtocol, 0, words(g.protocol)), g.Send(setOwner, nil)); err != nil || g.protocol&protocolChannel == 0 {
		return err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[1])
	g.channel = os.NewFile(uintptr(pair[0]), "channel")
	return g.Send(setChannel, nil, pair[1])
}

// Connect connects and starts the device. Like QEMU, it continues each queue at its used index.
func (g *Guest) Connect(path string) error {
	if err := g.Dial(path); err != nil {
		return err
	}
	return g.Start()
}

// Start starts the device.
func (g *Guest) Start() error {
	err := errors.Join(g.Send(setFeatures, words(g.Features)), g.shareInflight(),
		g.Send(setMemTable, words(1, 0, uint64(len(g.Memory)), userBase, 0), int(g.memory.Fd())))
	for _, q := range g.Queues {
		if err == nil {
			err = q.start()
		}
	}
	return err
}

func (g *Guest) shareInflight() (err error) {
	if g.protocol&protocolInflight == 0 {
		return nil
	}
	if g.inflight == nil {
		if err := g.write(getInflight, 0, words(0, 0, uint64(cmp.Or(g.options.InflightSize, g.options.QueueSize)<<16|g.options.Queues))); err != nil {
			return err
		}
		if g.region, g.inflight, err = g.read(getInflight); err != nil {
			return err
		}
	}
	return g.Send(setInflight, g.region, int(g.inflight.Fd()))
}

// Stop stops the device, and returns the next available index of each queue.
func (g *Guest) Stop() (bases []uint16, err error) {
	for _, q := range g.Queues {
		if err := g.Send(setVringEnable, q.state(0)); err != nil {
			return nil, err
		}
		reply, err := g.call(getVringBase, q.state(0))
		if err != nil {
			return nil, err
		}
		bases = append(bases, le.Uint16(reply[4:]))
	}
	return bases, nil
}

// DropInflight discards the inflight region, as a migration or a reset of the device does.
func (g *Guest) DropInflight() {
	_ = g.inflight.Close() // also if there is none
	g.inflight = nil
}

// Split replaces the guest's one region with two that meet at an address.
func (g *Guest) Split(at uint64) error {
	size, fd := uint64(len(g.Memory)), int(g.memory.Fd())
	return g.Send(setMemTable, words(2, 0, at, userBase, 0, at, size-at, userBase+at, at), fd, fd)
}

// AddRegion shares a range of Memory as a memory slot at a guest address.
func (g *Guest) AddRegion(address, size, offset uint64) error {
	return g.Send(addRegion, words(0, address, size, userBase+address, offset), int(g.memory.Fd()))
}

// RemoveRegion removes a memory slot.
func (g *Guest) RemoveRegion(address, size uint64) error {
	return g.Send(removeRegion, words(0, address, size, userBase+address, 0))
}

// OffersSlots reports whether the server offers memory slots on this connection.
func (g *Guest) OffersSlots() (bool, error) {
	protocol, err := g.number(getProtocol)
	return protocol&protocolSlots != 0, err
}

// Truncate shortens the file of the guest's memory. The caller must not touch the rest afterwards.
func (g *Guest) Truncate(size uint64) error { return g.memory.Truncate(int64(size)) }

// Capacity returns the disk's size in bytes.
func (g *Guest) Capacity() (int64, error) {
	const configSize = 60
	request := make([]byte, 12+configSize)
	le.PutUint32(request[4:], configSize)
	reply, err := g.call(getConfig, request)
	if err != nil {
		return 0, err
	}
	return int64(le.Uint64(reply[12:])) * SectorSize, nil
}

// AwaitConfigChange waits until the server announces a change of the configuration.
func (g *Guest) AwaitConfigChange() error {
	var header [12]byte
	_ = g.channel.SetReadDeadline(time.Now().Add(Timeout)) // the read reports a missing channel
	_, err := io.ReadFull(g.channel, header[:])
	if kind := le.Uint32(header[:]); err == nil && kind != 2 {
		err = fmt.Errorf("message %d on the back-end channel", kind)
	}
	return err
}

// StartLog has the server log the pages that it writes, as a migration does.
func (g *Guest) StartLog() error {
	file, log, err := sharedMemory((len(g.Memory)/PageSize + 63) / 64 * 8)
	if err != nil {
		return err
	}
	defer file.Close()
	g.log, g.Features = log, g.Features|featureLogAll
	if _, err := g.call(setLogBase, words(uint64(len(log)), 0), int(file.Fd())); err != nil {
		return err
	}
	err = g.Send(setFeatures, words(g.Features))
	for _, q := range g.Queues {
		err = errors.Join(err, q.sendAddresses())
	}
	return err
}

// DirtyPages returns the addresses of the logged pages.
func (g *Guest) DirtyPages() (addresses []uint64) {
	for page := range 8 * len(g.log) {
		if g.log[page/8]&(1<<(page%8)) != 0 {
			addresses = append(addresses, uint64(page)*PageSize)
		}
	}
	return addresses
}

// Disconnect closes the connection without stopping the device.
func (g *Guest) Disconnect() {
	if g.conn != nil {
		_, _ = g.conn.Close(), g.channel.Close() // nothing is buffered
	}
	if g.log != nil {
		_ = unix.Munmap(g.log) // it is a mapping
	}
	g.conn, g.channel, g.log = nil, nil, nil
}

// Close frees the guest.
func (g *Guest) Close() error {
	g.Disconnect()
	g.DropInflight()
	err := errors.Join(unix.Munmap(g.Memory), g.memory.Close())
	for _, q := range g.Queues {
		err = errors.Join(err, unix.Close(q.kick), q.interrupts.Close())
	}
	return err
}
