package views

import (
	"fmt"
	"time"

	"pstorage/meta/metapb"
)

// ChunkStates counts each chunk in the first of these states that it is in.
type ChunkStates struct {
	Offline       uint64 `json:"offline"`       // no copy can be read
	Pending       uint64 `json:"pending"`       // too few copies to be written, and a client waits
	Blocked       uint64 `json:"blocked"`       // too few copies to be written
	Replicating   uint64 `json:"replicating"`   // copies are missing, and being made
	Void          uint64 `json:"void"`          // copies are missing: their server does not know yet whether they are whole
	Standby       uint64 `json:"standby"`       // copies are missing, and their servers expected back
	Urgent        uint64 `json:"urgent"`        // copies are missing: just enough are left to write
	Degraded      uint64 `json:"degraded"`      // copies are missing
	Overcommitted uint64 `json:"overcommitted"` // more copies than wanted
	Deleting      uint64 `json:"deleting"`      // servers still have copies that do not count any more
	Healthy       uint64 `json:"healthy"`
}

func newChunkStates(n *metapb.ChunkStates) *ChunkStates {
	if n == nil {
		return nil
	}
	return &ChunkStates{n.GetOffline(), n.GetPending(), n.GetBlocked(), n.GetReplicating(), n.GetVoid(), n.GetStandby(),
		n.GetUrgent(), n.GetDegraded(), n.GetOvercommitted(), n.GetDeleting(), n.GetHealthy()}
}

// Duplicate is a copy of a chunk server's directory that a process uses, and that the cluster
// refuses.
type Duplicate struct {
	Host    string    `json:"host"`
	Folder  string    `json:"path"`
	Address string    `json:"address"`
	Since   time.Time `json:"since"`
	AsOf    time.Time `json:"as_of"`
}

func newDuplicate(d *metapb.Duplicate) Duplicate {
	return Duplicate{d.GetHost(), d.GetFolder(), d.GetAddress(), time.Unix(d.GetSinceUnix(), 0).UTC(), time.Unix(d.GetAsOfUnix(), 0).UTC()}
}

// Replication is how many copies data have by default.
type Replication struct {
	Norm  uint32 `json:"norm"`
	Limit uint32 `json:"limit"` // with fewer, a chunk takes no writes
	Max   uint32 `json:"max"`   // for how many there are failure domains now; 0: not known

	ReplicasNorm uint32 `json:"replicas_norm"` // Norm under its common name
	ReplicasMin  uint32 `json:"replicas_min"`  // Limit under its common name
}

func newReplication(r *metapb.Replication) *Replication {
	if r == nil {
		return nil
	}
	return &Replication{r.GetNorm(), r.GetLimit(), r.GetMost(), r.GetNorm(), r.GetLimit()}
}

// Room is how much data fit on one tier, or if copies had to be in other failure domains.
type Room struct {
	Tier   *uint32 `json:"tier,omitempty"` // absent: on all
	Domain string  `json:"failure_domain"`
	Allocatable
}

func newRoom(r *metapb.Room) Room {
	return Room{r.Tier, r.GetDomain(), Allocatable{r.GetAvailable(), r.GetCapacity()}}
}

// Network is a network of the cluster. Without a name it has the addresses outside all of them.
type Network struct {
	Name      string   `json:"name"` // back, or a front network's
	Prefixes  []string `json:"prefixes"`
	Addresses []string `json:"addresses"` // at which daemons are reached there
}

func newNetwork(n *metapb.Network) Network {
	return Network{n.GetName(), append([]string{}, n.GetPrefixes()...), append([]string{}, n.GetAddresses()...)}
}

// Protection tells how connections between machines of the cluster are protected.
type Protection struct {
	AuthRequired  bool `json:"auth_required"`  // machines that have not joined are refused
	DataEncrypted bool `json:"data_encrypted"` // all data on the network
}

func newProtection(p *metapb.Protection) *Protection {
	if p == nil { // the metadata servers are of a version that does not report it
		return nil
	}
	closed := p.GetMode() == ModeClosed
	return &Protection{AuthRequired: closed, DataEncrypted: closed && !p.GetCrc()}
}

// DataProtection says in words how data are protected on the network.
func DataProtection(crc bool) string {
	if crc {
		return "data between hosts that have joined is authenticated but not encrypted"
	}
	return "data between hosts that have joined is encrypted"
}

// Scrubbing is how much the chunk servers have verified since their start.
type Scrubbing struct {
	Replicas uint64 `json:"verified_replicas"`
	Bytes    uint64 `json:"verified_bytes"`
	Bad      uint64 `json:"bad_blocks"`
	Repaired uint64 `json:"mended_blocks"`
	Dates
}

// Dates summarizes when replicas were last verified: the oldest of these dates (0: no replica was
// ever verified), and the number of replicas that were never verified.
type Dates struct {
	Oldest   int64     `json:"verified_unix"`
	OldestAt time.Time `json:"verified,omitzero"`
	Never    uint64    `json:"never_verified"`
}

func newDates(oldest int64, never uint64) Dates { return Dates{oldest, Time(oldest), never} }

func newScrubbing(s *metapb.Scrubbing) Scrubbing {
	return Scrubbing{Replicas: s.GetReplicas(), Bytes: s.GetBytes(), Bad: s.GetBad(), Repaired: s.GetMended(),
		Dates: newDates(s.GetOldestUnix(), s.GetNever())}
}

// String returns the date, and the number of replicas without one.
func (d Dates) String() string {
	date := time.Unix(d.Oldest, 0).UTC().Format("2006-01-02")
	switch {
	case d.Oldest == 0 && d.Never == 0:
		return "-"
	case d.Oldest == 0:
		return "never"
	case d.Never == 0:
		return date
	}
	return fmt.Sprintf("%s (%d never scrubbed)", date, d.Never)
}
