package views

import (
	"cmp"
	"strconv"
	"strings"

	"pstorage/meta/metapb"
)

// Client uses volumes.
type Client struct {
	ID      string         `json:"id"`
	Host    string         `json:"host"`
	Leases  uint32         `json:"leases"`
	IO      *IO            `json:"io,omitempty"` // absent: its version measures nothing
	Volumes []ActiveVolume `json:"volumes"`      // of which it has the leases
}

// ActiveVolume is a volume that a client uses.
type ActiveVolume struct {
	Name string `json:"name"`
	IO   *IO    `json:"io,omitempty"`
}

func newClient(c *metapb.ActiveClient) Client {
	return Client{ID: c.GetId(), Host: c.GetHost(), Leases: c.GetLeases(), IO: newIO(c.GetIo()), Volumes: Map(c.GetVolumes(), newActiveVolume)}
}

func newActiveVolume(v *metapb.ActiveVolume) ActiveVolume {
	return ActiveVolume{strings.TrimPrefix(v.GetPath(), "/"), newIO(v.GetIo())}
}

// IO is what was done over the last 20 s, on average. Rates are per second, times in seconds.
type IO struct {
	ReadBytes  uint64  `json:"read_bytes"`
	WriteBytes uint64  `json:"write_bytes"`
	Reads      float64 `json:"reads"`
	Writes     float64 `json:"writes"`
	Flushes    float64 `json:"flushes"`
	Latency    float64 `json:"latency_seconds"`
	LatencyMax float64 `json:"latency_max_seconds"`
}

func newIO(io *metapb.IO) *IO {
	if io == nil {
		return nil
	}
	return &IO{io.GetReadBytes(), io.GetWriteBytes(), round(io.GetReads()), round(io.GetWrites()), round(io.GetFlushes()),
		float64(io.GetLatencyUs()) / 1e6, float64(io.GetLatencyMaxUs()) / 1e6}
}

// round keeps two digits after the point, so that JSON has none that mean nothing.
func round(n float32) float64 {
	r, _ := strconv.ParseFloat(strconv.FormatFloat(float64(n), 'f', 2, 32), 64)
	return r
}

// Activity is what a chunk server and its disk did over the last 20 s.
type Activity struct {
	IO
	Disk      *DiskLoad `json:"disk,omitempty"`    // absent: its system has no figures of the disk
	Unaligned float64   `json:"unaligned_writes"`  // per second, that begin or end within a block of 4 KiB
	Rewritten float64   `json:"read_modify_write"` // of these, those for which the rest of the block was read
}

// DiskLoad is what the operating system reports of a disk.
type DiskLoad struct {
	Busy       float64 `json:"busy"`  // share of the time, between 0 and 1
	Queue      float64 `json:"queue"` // transfers at a time
	Read       float64 `json:"read_seconds"`
	Write      float64 `json:"write_seconds"`
	ReadBytes  uint64  `json:"read_bytes"`
	WriteBytes uint64  `json:"write_bytes"`
}

func newActivity(a *metapb.Activity) *Activity {
	if a == nil {
		return nil
	}
	out := &Activity{IO: *cmp.Or(newIO(a.GetIo()), &IO{}), Unaligned: round(a.GetUnaligned()), Rewritten: round(a.GetRewritten())}
	if d := a.GetDisk(); d != nil {
		out.Disk = &DiskLoad{round(d.GetBusy()), round(d.GetQueue()), float64(d.GetReadUs()) / 1e6,
			float64(d.GetWriteUs()) / 1e6, d.GetReadBytes(), d.GetWriteBytes()}
	}
	return out
}
