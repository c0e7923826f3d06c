package nvme

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/internal/nqn"
	"pstorage/internal/retry"
	"pstorage/target/internal/san"
)

// The data structures of Identify.
const (
	identifyNamespace   = 0x00
	identifyController  = 0x01
	identifyActive      = 0x02
	identifyDescriptors = 0x03
	identifyLimits      = 0x06

	identifySize = 4096
)

const (
	model    = "pstorage"
	firmware = "1"
	// anaGroup has all namespaces, because a subsystem has one owner.
	anaGroup = 1
	// maxNamespaces is at least the number of LUNs that a target can have.
	maxNamespaces = 256
	// allNamespaces is the ID with which a command addresses every namespace.
	allNamespaces = 0xffffffff
	// maxDiscard is how many blocks a host should deallocate with one range, so that it ends in
	// time.
	maxDiscard = 1 << 20
)

// identify executes Identify. Server.mu is held.
func (c *controller) identify(cmd *command) status {
	id, n := cmd.nsid(), c.namespace(cmd.nsid())
	switch kind := byte(cmd.dword(10)); {
	case len(cmd.data) != identifySize:
		return invalidDataLength
	case kind == identifyController:
		return cmd.respond(c.identity())
	case c.subsystem == nil:
		return invalidField
	case kind == identifyActive && id < 0xfffffffe:
		return cmd.respond(c.listAfter(id))
	case kind == identifyLimits && cmd.dword(11)>>24 == 0:
		return cmd.respond(le.AppendUint32(make([]byte, 4), maxDiscard))
	case kind != identifyNamespace && kind != identifyDescriptors && kind != identifyActive:
		return invalidField
	case id == 0 || id > san.MaxLUN || n == nil && kind == identifyDescriptors:
		return invalidNamespace
	case n == nil:
		return cmd.respond(nil)
	case kind == identifyDescriptors:
		return cmd.respond(n.descriptors())
	}
	retry.Wake(n.identified)
	return cmd.respond(n.identity())
}

// listAfter lists the active namespaces with higher IDs.
func (c *controller) listAfter(after uint32) (list []byte) {
	for _, id := range c.activeIDs() {
		if id > after {
			list = le.AppendUint32(list, id)
		}
	}
	for id, n := range *c.namespaces.Load() {
		if id > after && n.hidden.Load() {
			retry.Wake(n.missed)
		}
	}
	return list
}

// identity returns the Identify Controller data. The comments have the specification's names.
func (c *controller) identity() []byte {
	b, name := make([]byte, identifySize), nqn.Discovery
	if c.subsystem != nil {
		name = c.subsystem.name
	}
	serial := sha256.Sum256([]byte(name))
	copy(b[4:], fmt.Sprintf("%x%-40s%-8s", serial[:10], model, firmware)) // SN, MN, FR
	b[77] = transferShift                                                 // MDTS
	le.PutUint16(b[78:], c.id)                                            // CNTLID
	le.PutUint32(b[80:], version)                                         // VER
	le.PutUint32(b[92:], enableDiscovery)                                 // OAES
	b[96] = 1                                                             // CTRATT: host IDs of 128 bits
	b[111] = 2                                                            // CNTRLTYPE: discovery
	b[259] = maxEventRequests - 1                                         // AERL
	b[261] = 1 << 2                                                       // LPA: offsets in log pages
	b[320] = 1                                                            // KAS: 100 ms
	le.PutUint16(b[514:], maxDepth)                                       // MAXCMD
	le.PutUint32(b[536:], 1|1<<20|1<<21)                                  // SGLS: offsets and transport descriptors
	copy(b[768:], name)                                                   // SUBNQN
	if c.subsystem != nil {
		describeIO(b)
	}
	return b
}

// describeIO adds the fields of an I/O controller.
func describeIO(b []byte) {
	b[76] = 1 | 1<<1 | 1<<3                                      // CMIC: several ports and controllers, ANA
	le.PutUint32(b[92:], enableNamespaces|enableANA)             // OAES
	b[111] = 1                                                   // CNTRLTYPE: I/O
	b[258] = 3                                                   // ACL
	b[260] = 1 | 1<<1                                            // FRMW: one read-only slot
	b[261] |= 1 << 1                                             // LPA: the log of effects
	b[342] = 10                                                  // ANATT, in seconds
	b[343] = 1 | 1<<1 | 1<<2 | 1<<6                              // ANACAP: three states, and fixed groups
	b[344], b[348] = anaGroup, 1                                 // ANAGRPMAX, NANAGRPID
	b[512], b[513] = 0x66, 0x44                                  // SQES, CQES
	le.PutUint32(b[516:], san.MaxLUN)                            // NN
	b[520] = 1 | 1<<2 | 1<<3 | 1<<5                              // ONCS: Compare, Dataset Management, Write Zeroes, reservations
	b[522] = 1                                                   // FUSES: Compare and Write
	b[525] = 1 | 2<<1                                            // VWC: present, and no flush of all namespaces
	le.PutUint32(b[540:], maxNamespaces)                         // MNAN
	le.PutUint32(b[1792:], uint32(len(entry{})+maxInCapsule)/16) // IOCCSZ
	b[1796], b[1803] = 1, 1                                      // IORCSZ, MSDBD
}

// identity returns the Identify Namespace data.
func (n *namespace) identity() []byte {
	b := make([]byte, identifySize)
	le.PutUint64(b[0:], n.blocks()) // NSZE
	le.PutUint64(b[8:], n.blocks()) // NCAP
	if !n.controller.isInaccessible() {
		le.PutUint64(b[16:], n.blocks()) // NUSE
	}
	b[24] = 1 << 4                             // NSFEAT: the next four fields are valid
	for _, at := range []int{64, 66, 68, 70} { // NPWG, NPWA, NPDG, NPDA
		b[at] = byte(block.Size/n.blockSize - 1)
	}
	b[30] = 1        // NMIC: shared
	b[31] = 0xff     // RESCAP: all types, and persistence
	b[33] = 1 | 1<<3 // DLFEAT: deallocated blocks read as zeros, also after Write Zeroes
	b[92] = anaGroup // ANAGRPID
	if n.isReadOnly() {
		b[99] = 1 // NSATTR
	}
	copy(b[104:], n.lun.ID[:]) // NGUID
	copy(b[120:], n.eui64())
	if b[130] = 9; n.blockSize == block.Size { // LBADS
		b[130] = 12
	}
	return b
}

// eui64 changes with a rollback and in another cluster, unlike the UUID and the NGUID, from which
// hosts derive their device names. A host therefore never adds a path with the new data to a device
// that has the old.
func (n *namespace) eui64() []byte {
	digest := sha256.Sum256(append([]byte(n.data()), n.controller.cluster[:]...))
	digest[0] = digest[0]&^1 | 2 // individual, and locally administered
	return digest[:8]
}

func (n *namespace) descriptors() []byte {
	const typeEUI64, typeNGUID, typeUUID = 1, 2, 3
	return slices.Concat([]byte{typeNGUID, 16, 0, 0}, n.lun.ID[:], []byte{typeEUI64, 8, 0, 0}, n.eui64(), []byte{typeUUID, 16, 0, 0}, n.lun.ID[:])
}
