// Package claim keeps clients from reconnecting to other data than they had.
//
// NBD clients and iSCSI initiators reconnect by name, possibly long after they lost their
// connection, and would write their caches to whichever data has the name by then. A claim records
// the data that a client uses under a name. The rule is the same for all protocols: a client whose
// claim names other data is refused, and a clean end of its last connection removes the claim.
//
// A client that is recognized exactly, which is a local process or an iSCSI port, has a claim from
// its first use. An address or an initiator name can stand for several programs, so it has a claim
// only from its first write. A reader therefore never blocks another client.
//
// The names and texts of this file are stored in the metadata.
package claim

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// Claim is the data that a client uses under a name.
type Claim struct {
	Name   string // of an NBD export, or the result of LUN or Automatic
	Client string
	Data   string // the result of Data
	Owner  uint64 // random; it keeps a late removal from deleting a later claim
}

// Unknown is the Data of a claim to data that no longer exists under any name.
const Unknown = "unknown"

// LocalPrefix, with the host's boot ID, stands for the local NBD clients whose processes a front
// end cannot see.
const LocalPrefix = "local:"

// Data identifies the contents of a volume, which a rollback replaces.
func Data(volume [16]byte, contents uint64) string { return fmt.Sprintf("%x %d", volume, contents) }

// Contents returns the second argument of Data, or 0.
func Contents(data string) uint64 {
	_, text, _ := strings.Cut(data, " ")
	contents, _ := strconv.ParseUint(text, 10, 64)
	return contents
}

// DiskContents identifies the contents of a ploop disk by its own rollbacks, and by those of the
// files in its directory. It is never 0, which clients take for unknown.
func DiskContents(ofDisk, ofFiles uint64) uint64 { return ofFiles<<32 + ofDisk + 1 }

// FileRollbacks returns the second argument of DiskContents.
func FileRollbacks(contents uint64) uint64 { return contents >> 32 }

// lunScheme begins the names of LUNs. No path of a volume has two slashes in a row.
const lunScheme = "iscsi://"

// LUN returns the name of a LUN of a registered target.
func LUN(target string, number uint32) string {
	return fmt.Sprintf("%s%s/%d", lunScheme, strings.ToLower(target), number)
}

// Automatic returns the name of the LUN of a volume's automatic target.
func Automatic(volume string) string { return lunScheme + "/" + volume }

// Name is a parsed Claim.Name.
type Name struct {
	ISCSI  bool
	Export string // or the volume of an automatic target; empty: it is a LUN of Target
	Target string
	Number uint32
}

// ParseName parses a Claim.Name.
func ParseName(name string) Name {
	rest, isLUN := strings.CutPrefix(name, lunScheme)
	if !isLUN {
		return Name{Export: name}
	}
	target, rest, _ := strings.Cut(rest, "/")
	if target == "" {
		return Name{ISCSI: true, Export: rest}
	}
	number, _ := strconv.ParseUint(rest, 10, 32)
	return Name{ISCSI: true, Target: target, Number: uint32(number)}
}

// String returns the name as an administrator enters it.
func (n Name) String() string {
	if n.Target == "" {
		return n.Export
	}
	return fmt.Sprintf("%s/%d", n.Target, n.Number)
}

// PortSeparator follows the initiator name in the name of an iSCSI port.
const PortSeparator = ",i,0x"

// pathSeparator follows the host's NQN in the name of an NVMe path.
const pathSeparator = ",a,"

// Path returns the client for an NVMe host's path through a portal. A host can disconnect one path
// and keep its device, so each has its own claim.
func Path(host, portal string) string { return host + pathSeparator + portal }

// Initiator returns the initiator name of an iSCSI port or an NVMe path, and any other client
// unchanged.
func Initiator(client string) string {
	name, _, _ := strings.Cut(client, PortSeparator)
	name, _, _ = strings.Cut(name, pathSeparator)
	return name
}

// IsRandomPort reports whether a client is an iSCSI port with a random ISID (RFC 7143, 11.12.5).
// Its initiator usually reconnects with another one.
func IsRandomPort(client string) bool { return strings.Contains(client, PortSeparator+"80") }

// Store keeps claims beyond the end of a front end.
type Store interface {
	// Find returns the stored claim with the name and client of c. Its Data is empty if there is none.
	Find(ctx context.Context, c Claim) (Claim, error)
	// Add stores a claim durably. If the client has one to other data, Add records that the client was
	// refused instead, and returns that data. Otherwise, it returns c.Data or nothing.
	Add(ctx context.Context, c Claim) (recorded string, err error)
	// Remove deletes a claim, unless another owner has added it since.
	Remove(c Claim) error
}

type key struct{ name, client string }

func (c Claim) key() key { return key{c.Name, c.Client} }

// Memory is a Store for a front end without a cluster. The zero value is empty.
type Memory struct {
	mu     sync.Mutex
	claims map[key]Claim
}

// Find implements Store.
func (m *Memory) Find(_ context.Context, c Claim) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.claims[c.key()], nil
}

// Add implements Store.
func (m *Memory) Add(_ context.Context, c Claim) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.claims == nil {
		m.claims = map[key]Claim{}
	}
	have := m.claims[c.key()]
	if have.Data == "" || have.Data == c.Data {
		m.claims[c.key()] = c
	}
	return have.Data, nil
}

// Remove implements Store.
func (m *Memory) Remove(c Claim) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.claims[c.key()].Owner == c.Owner {
		delete(m.claims, c.key())
	}
	return nil
}

// Len returns the number of claims.
func (m *Memory) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.claims)
}
