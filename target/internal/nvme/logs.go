package nvme

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"net/netip"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/internal/nqn"
	"pstorage/target/internal/san"
)

// Identifiers of log pages.
const (
	logErrors            = 0x01
	logHealth            = 0x02
	logFirmware          = 0x03
	logChangedNamespaces = 0x04
	logEffects           = 0x05
	logANA               = 0x0c
	logDiscovery         = 0x70
	logReservations      = 0x80

	bitGroupsOnly  = 1 << 8 // in dword 10, for the ANA log
	bitRetainEvent = 1 << 15
)

// getLogPage executes Get Log Page. Server.mu is held.
func (c *controller) getLogPage(cmd *command) status {
	id, offset := byte(cmd.dword(10)), cmd.qword(6)
	dwords := uint64(cmd.dword(10)>>16|cmd.dword(11)<<16) + 1
	switch size, found := c.logSize(id); {
	case 4*dwords != uint64(len(cmd.data)):
		return invalidDataLength
	case !found:
		return invalidLogPage
	case offset%4 != 0 || offset > uint64(size):
		return invalidField
	case id == logHealth && cmd.nsid() != 0 && cmd.nsid() != allNamespaces: // it covers the controller
		return invalidField
	}
	page := c.logPage(id, cmd)
	if cmd.dword(10)&bitRetainEvent == 0 {
		c.events.acknowledge(id)
	}
	return cmd.respond(page[min(offset, uint64(len(page))):])
}

// logSizes has the pages of an I/O controller. Hosts read as much of the ANA log as it can have.
var logSizes = map[byte]int{logErrors: 64, logHealth: 512, logFirmware: 512, logChangedNamespaces: 4 * maxChangedIDs, logEffects: 4096,
	logANA: 48 + 4*maxNamespaces, logReservations: 64}

func (c *controller) logSize(id byte) (size int, found bool) {
	if c.subsystem == nil {
		return len(c.events.discovery), id == logDiscovery
	}
	size, found = logSizes[id]
	return size, found
}

// logPage returns a page without its trailing zeros.
func (c *controller) logPage(id byte, cmd *command) (page []byte) {
	switch id {
	case logErrors: // no completion refers to it
	case logHealth:
		page = c.traffic.healthLog()
	case logFirmware:
		page = fmt.Appendf([]byte{1, 7: 0}, "%-8s", firmware)
	case logChangedNamespaces:
		page = c.events.takeChanged()
	case logEffects:
		page = effectsLog()
	case logANA:
		page = c.anaLog(cmd.dword(10)&bitGroupsOnly != 0)
	case logReservations:
		page = c.events.takeNotice()
	case logDiscovery:
		page = c.events.discovery
	}
	return page
}

func effectsLog() []byte {
	const supported, changesBlocks, ioCommands = 1, 2, 1024
	b := make([]byte, 2*ioCommands)
	for _, op := range []int{opGetLogPage, opIdentify, opAbort, opSetFeatures, opGetFeatures, opEvent, opKeepAlive} {
		b[4*op] = supported
	}
	for _, op := range []int{opFlush, opRead, opCompare, opRegister, opReport, opAcquire, opRelease} {
		b[ioCommands+4*op] = supported
	}
	for _, op := range []int{opWrite, opWriteZeroes, opDataset} {
		b[ioCommands+4*op] = supported | changesBlocks
	}
	return b
}

func (c *controller) anaLog(groupsOnly bool) []byte {
	b := make([]byte, 48)
	le.PutUint64(b, c.events.anaChanges)
	le.PutUint64(b[24:], c.events.anaChanges)
	if b[8], b[16], b[32] = 1, anaGroup, byte(c.ana.Load()); groupsOnly {
		return b
	}
	ids := c.activeIDs()
	le.PutUint32(b[20:], uint32(len(ids)))
	for _, id := range ids {
		b = le.AppendUint32(b, id)
	}
	return b
}

// traffic counts the reads and writes of a controller.
type traffic struct {
	read, written struct{ bytes, commands atomic.Uint64 }
}

func (t *traffic) count(r *block.Request) {
	side := &t.written
	if r.Op == block.Read {
		side = &t.read
	}
	if len(r.Data) > 0 {
		side.bytes.Add(uint64(r.Length))
		side.commands.Add(1)
	}
}

func (t *traffic) healthLog() []byte {
	const dataUnit = 512_000
	b := make([]byte, 96)
	b[3] = 100 // the available spare, in percent
	le.PutUint64(b[32:], (t.read.bytes.Load()+dataUnit-1)/dataUnit)
	le.PutUint64(b[48:], (t.written.bytes.Load()+dataUnit-1)/dataUnit)
	le.PutUint64(b[64:], t.read.commands.Load())
	le.PutUint64(b[80:], t.written.commands.Load())
	return b
}

// discoveryRecord is the size of the discovery log's header, and of each entry.
const discoveryRecord = 1024

// refreshDiscovery builds the discovery log for a command that reads it. A keep-alive does so too,
// so that a host which stays connected learns of changes.
func (c *controller) refreshDiscovery(cmd *command) {
	if cmd.opcode() != opGetLogPage && cmd.opcode() != opKeepAlive {
		return
	}
	all, err := c.srv.cfg.Targets.List(c.ctx)
	if err != nil {
		return
	}
	page := make([]byte, discoveryRecord)
	for _, t := range all {
		if _, served := t.GroupAt(c.portal); served && nqn.Is(t.Name) && t.Allows(c.who.Name) {
			page = appendPortals(page, &t)
		}
	}
	le.PutUint64(page[8:], uint64(len(page)/discoveryRecord-1))
	le.PutUint64(page, uint64(crc32.ChecksumIEEE(page))) // hosts only compare the generations of two reads
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if before := c.events.discovery; before != nil && !bytes.Equal(before, page) {
		c.events.raise(logDiscovery)
	}
	c.events.discovery = page
}

func appendPortals(page []byte, t *san.Target) []byte {
	const transportTCP, familyIPv4, familyIPv6, typeSubsystem, mayDisableFlowControl = 3, 1, 2, 2, 1 << 2
	for i, p := range t.Portals {
		address, err := netip.ParseAddrPort(p.Address)
		if err != nil || p.Absent {
			continue
		}
		b := make([]byte, discoveryRecord)
		if b[0], b[1], b[2], b[3] = transportTCP, familyIPv6, typeSubsystem, mayDisableFlowControl; address.Addr().Is4() {
			b[1] = familyIPv4
		}
		le.PutUint16(b[4:], uint16(i+1))
		le.PutUint16(b[6:], anyController)
		le.PutUint16(b[8:], maxDepth)
		copy(b[32:], fmt.Sprintf("%-32d", address.Port()))
		copy(b[256:], t.Name)
		copy(b[512:], fmt.Sprintf("%-256s", address.Addr()))
		page = append(page, b...)
	}
	return page
}
