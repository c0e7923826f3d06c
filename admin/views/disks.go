package views

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// Disk is the view of a physical disk.
type Disk struct {
	Name     string    `json:"name"`
	Host     string    `json:"host_name"`
	Model    string    `json:"model"`
	Serial   string    `json:"serial"`
	Capacity uint64    `json:"capacity"`
	Uses     []DiskUse `json:"uses"`
	Smart    Smart     `json:"smart"`
	// Traffic is absent if the disk's daemons are silent.
	Traffic *DiskTraffic `json:"traffic,omitempty"`
	Slow    bool         `json:"slow"` // much slower than equal disks
}

// DiskUse is what the cluster keeps on a disk.
type DiskUse struct {
	Kind   string `json:"kind"` // chunks, journal, metadata or cache
	Server uint64 `json:"server,omitempty"`
	// Encryption is none, disk-key, dm-crypt or declared; empty: the daemon is too old to say.
	Encryption string `json:"encryption,omitempty"`
}

// Smart is the health of a disk, by smartctl.
type Smart struct {
	State     string            `json:"state"` // ok, warn, failing or unknown
	Findings  []string          `json:"findings"`
	Error     string            `json:"error,omitempty"` // why the last check has no result
	Checked   int64             `json:"checked_unix"`    // of the last result; 0: there is none
	CheckedAt time.Time         `json:"checked,omitzero"`
	Celsius   *int32            `json:"celsius,omitempty"`
	Wear      *uint32           `json:"wear_percent,omitempty"`
	Defects   map[string]uint64 `json:"defects,omitempty"`
	// Acknowledged is set while the findings are no worse than an administrator has accepted.
	Acknowledged bool `json:"acknowledged,omitempty"`
}

// DiskTraffic is what a disk did over the last 20 s.
type DiskTraffic struct {
	Transfers float64 `json:"transfers"` // per second
	Bytes     uint64  `json:"bytes"`     // per second
	Latency   float64 `json:"latency_seconds"`
	Busy      float64 `json:"busy"` // share of the time, between 0 and 1
}

// NewDisk returns the view of a disk.
func NewDisk(d *metapb.Disk) Disk {
	s := cmp.Or(d.GetSmart(), &metapb.Smart{})
	view := Disk{Name: d.GetName(), Host: d.GetHost(), Model: d.GetModel(), Serial: d.GetSerial(),
		Capacity: d.GetCapacity(), Slow: d.GetSlow(),
		Smart: Smart{strings.ToLower(s.State.String()), append([]string{}, s.Findings...), s.Error,
			s.CheckedUnix, Time(s.CheckedUnix), s.Celsius, s.Wear, s.Defects, d.GetAcknowledged()}}
	view.Uses = Map(d.GetUses(), func(u *metapb.DiskUse) DiskUse { return DiskUse{u.GetKind(), u.GetServer(), u.GetEncryption()} })
	if t := d.GetTraffic(); t != nil {
		view.Traffic = &DiskTraffic{round(t.GetTransfers()), t.GetBytes(), float64(t.GetLatencyUs()) / 1e6, round(t.GetBusy())}
	}
	return view
}

// Warns reports whether SMART predicts a failure, or has a warning that is not acknowledged.
func (d Disk) Warns() bool {
	return d.Smart.State == "warn" && !d.Smart.Acknowledged || d.Smart.State == "failing"
}

// Acknowledgment describes the result of acknowledging the disk's warning.
func (d Disk) Acknowledgment() string {
	return "acknowledged the warning of disk " + d.Host + ":" + d.Name + ": " + strings.Join(d.Smart.Findings, ", ")
}

// State returns the word for the whole cluster: its health, or "SMART warning" if nothing graver is
// the matter.
func (s Status) State() string {
	if s.Health == "healthy" && slices.ContainsFunc(s.Disks, Disk.Warns) {
		return "SMART warning"
	}
	return s.Health
}

// Survey is the space that a volume uses. Shared is the part that its snapshots have too.
type Survey struct {
	Name      string `json:"name"`
	Size      int64  `json:"size"`
	Data      int64  `json:"data"`      // bytes of the current contents, without zeros
	Unique    int64  `json:"unique"`    // the part that was written since the newest snapshot
	Shared    int64  `json:"shared"`    // the rest
	Snapshots int64  `json:"snapshots"` // older data that only snapshots keep, without data that belongs to another volume
	Replicas  uint32 `json:"replicas"`
	Space     int64  `json:"space"`           // on all replicas and shards
	Saved     int64  `json:"saved,omitempty"` // by packs, compared with replicas; negative while they hold much overwritten data

	SnapshotBytes int64  `json:"snapshot_bytes"` // Snapshots under an unambiguous name
	ReplicasNorm  uint32 `json:"replicas_norm"`  // Replicas under an unambiguous name

	DeletedBytes int64 `json:"deleted_bytes,omitempty"` // the part of Snapshots that deleted snapshots from before a rollback still hold
}
