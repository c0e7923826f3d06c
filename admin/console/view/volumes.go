package view

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
	"pstorage/target/iscsi"
)

// Volume is a volume with what it does now.
type Volume struct {
	views.Volume
	IO     views.IO
	target string // its name where each volume is an iSCSI target; empty: it is none
}

// Taken returns the bytes of the chunks of the volume and its snapshots, without replication.
func (v Volume) Taken() uint64 { return min(v.UsedChunks()*v.ChunkSize, v.Size) }

// Traffic returns the bytes per second that are read and written.
func (v Volume) Traffic() uint64 { return v.IO.ReadBytes + v.IO.WriteBytes }

// IOPS returns the reads and writes per second.
func (v Volume) IOPS() float64 { return v.IO.Reads + v.IO.Writes }

// WantedReplicas returns the configured number of replicas.
func (v Volume) WantedReplicas() int {
	norm, _, _ := strings.Cut(v.Replicas, ":")
	n, _ := strconv.Atoi(norm) // the view formats it as a number
	return n
}

// MinReplicas returns the number of replicas that writes require.
func (v Volume) MinReplicas() string { _, minimum, _ := strings.Cut(v.Replicas, ":"); return minimum }

// Growth says how fast the volume has filled since it was made.
func (v Volume) Growth(c Clock) string {
	age := c.Now.Sub(time.Unix(v.Created, 0))
	switch {
	case v.UsedChunks() == 0:
		return "No data has been written to this volume."
	case age < 24*time.Hour:
		return "The volume was created " + english.LongDuration(age) + " ago."
	}
	perDay := float64(v.Taken()) / age.Hours() * 24
	text := "Usage has grown by " + Bytes(uint64(perDay)) + " per day on average."
	if days := float64(v.Size-v.Taken()) / perDay; days >= 1 && days < 3650 {
		text += " At this rate, the volume will be fully allocated in " + english.LongDuration(time.Duration(days*24)*time.Hour) + "."
	}
	return text
}

// Timetable says which snapshots are taken by the schedule; empty: none.
func (v Volume) Timetable() string {
	if v.Schedule == nil {
		return ""
	}
	var parts []string
	for i, n := range []uint32{v.Schedule.Hourly, v.Schedule.Daily, v.Schedule.Weekly} {
		if n > 0 {
			parts = append(parts, Number(n)+" "+[]string{"hourly", "daily", "weekly"}[i])
		}
	}
	return strings.Join(parts, ", ")
}

// Limits describes the IOPS and bandwidth limits that are in effect.
func (v Volume) Limits() (limits []string) {
	add := func(average, burst *uint64, format func(uint64) string) {
		if average == nil || *average == 0 {
			return
		}
		text := format(*average)
		if burst != nil && *burst > *average {
			text += ", with bursts of " + format(*burst) + " for " + Number(cmp.Or(v.BurstSeconds, metapb.DefaultBurstSeconds)) + " s"
		}
		limits = append(limits, text)
	}
	add(v.MaxIOPS, v.BurstIOPS, func(n uint64) string { return Number(n) + " IOPS" })
	add(v.MaxBandwidth, v.BurstBandwidth, func(n uint64) string { return Bytes(n) + "/s" })
	return limits
}

// BackedUp returns the time of the last backup, which is zero if there is none.
func (v Volume) BackedUp() time.Time {
	if v.LastBackup == nil {
		return time.Time{}
	}
	return v.LastBackup.Time
}

// Restoring returns the volumes whose restore is incomplete.
func Restoring(all []*Volume) []*Volume {
	return slices.DeleteFunc(slices.Clone(all), func(v *Volume) bool { return v.Import == nil || v.Labels[views.RestoredLabel] == "" })
}

// WriteCacheState returns the attribute write-cache, or nothing if it is not set.
func (v Volume) WriteCacheState() string {
	if v.WriteCache == nil {
		return ""
	}
	return map[bool]string{false: "off", true: "on"}[*v.WriteCache]
}

// IsMultiAttach reports whether the attribute multi-attach is on.
func (v Volume) IsMultiAttach() bool { return v.MultiAttach != nil && *v.MultiAttach }

// NewVolumes returns the volumes among files, by name.
func NewVolumes(files []views.Volume, s *views.Status) (all []*Volume) {
	busy := map[string]views.IO{}
	for _, client := range s.InUse {
		for _, v := range client.Volumes {
			if v.IO != nil {
				busy[v.Name] = *v.IO
			}
		}
	}
	var outside []string // of directories
	for _, v := range files {
		if v.Directory || v.Link != "" {
			continue
		}
		if all = append(all, &Volume{Volume: v, IO: busy[v.Name]}); !strings.Contains(v.Name, "/") {
			outside = append(outside, v.Name)
		}
	}
	targets := iscsi.TargetNames(outside)
	for _, v := range all {
		v.target = targets[v.Name]
	}
	slices.SortFunc(all, func(a, b *Volume) int { return strings.Compare(a.Name, b.Name) })
	return all
}

var severity = map[string]int{"importing": 1, "unknown": 1, "doubtful": 2, "degraded": 2, "blocked": 3, "offline": 4, "damaged": 5}

// Unhealthy counts the volumes that are degraded or worse.
func Unhealthy(all []*Volume) (n int) {
	for _, v := range all {
		if severity[v.State()] >= severity["degraded"] {
			n++
		}
	}
	return n
}

// volumeOrders have first what one looks for: the largest, the busiest, the worst.
var volumeOrders = map[string]func(a, b *Volume) int{
	"state":     func(a, b *Volume) int { return severity[b.State()] - severity[a.State()] },
	"size":      func(a, b *Volume) int { return cmp.Compare(b.Size, a.Size) },
	"taken":     func(a, b *Volume) int { return cmp.Compare(b.Taken(), a.Taken()) },
	"snapshots": func(a, b *Volume) int { return cmp.Compare(b.Snapshots, a.Snapshots) },
	"speed":     func(a, b *Volume) int { return cmp.Compare(b.Traffic(), a.Traffic()) },
	"iops":      func(a, b *Volume) int { return cmp.Compare(b.IOPS(), a.IOPS()) },
	"latency":   func(a, b *Volume) int { return cmp.Compare(b.IO.Latency, a.IO.Latency) },
	"backup":    func(a, b *Volume) int { return a.BackedUp().Compare(b.BackedUp()) },
	"user":      func(a, b *Volume) int { return strings.Compare(cmp.Or(a.User(), last), cmp.Or(b.User(), last)) },
}

// SelectVolumes returns those of the volumes, which are sorted by name, that match a search. order
// is a column's name, with a minus before it for the reverse.
func SelectVolumes(all []*Volume, search Search, order string) []*Volume {
	found := Select(all, search, func(v *Volume) []string {
		texts := append(v.Labels.Pairs(), v.Name, v.User(), v.State(), v.CloneOf)
		if slices.Contains(search, v.UUID) { // only as a whole, since "db" is a part of many UUIDs
			texts = append(texts, v.UUID)
		}
		return texts
	})
	column, reverse := strings.CutPrefix(order, "-")
	if compare := volumeOrders[column]; compare != nil {
		slices.SortFunc(found, func(a, b *Volume) int { return cmp.Or(compare(a, b), strings.Compare(a.Name, b.Name)) })
	}
	if reverse {
		slices.Reverse(found)
	}
	return found
}
