package print

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
)

// Volume is the view of a file or a folder of the cluster.
type Volume struct {
	Name       string    `json:"name"`
	Directory  bool      `json:"directory,omitempty"`
	ID         uint64    `json:"id,omitempty"`
	Size       uint64    `json:"size"`
	Attributes           // effective ones
	Chunks     uint64    `json:"chunks"`
	Degraded   uint64    `json:"degraded_chunks"`
	Blocked    uint64    `json:"blocked_chunks"`
	Offline    uint64    `json:"offline_chunks"`
	Losses     uint64    `json:"losses,omitempty"` // how often a chunk has lost writes that were not flushed
	Lost       uint64    `json:"lost_blocks,omitempty"`
	Waiting    uint64    `json:"waiting,omitempty"` // requests that wait for space in the cluster
	Epoch      uint64    `json:"epoch"`
	Holder     string    `json:"holder,omitempty"`
	HolderHost string    `json:"holder_host,omitempty"`
	Snapshots  uint64    `json:"snapshots,omitempty"` // includes snapshots that are being deleted
	Clean      bool      `json:"clean"`
	Parent     string    `json:"over,omitempty"`     // the snapshot from which it reads what was not written since
	CloneOf    string    `json:"clone_of,omitempty"` // the same if that snapshot belongs to another volume
	Flattening bool      `json:"flattening,omitempty"`
	Link       string    `json:"link,omitempty"` // of a symbolic link, which is no volume: its target
	Schedule   *Schedule `json:"snapshot_schedule,omitempty"`
	Import     *Import   `json:"import,omitempty"`
	Quotas     []Quota   `json:"quotas,omitempty"` // quotas that apply to it, the nearest first
	Created    int64     `json:"created_unix,omitempty"`
	Dates                // of the last verification
	// Conditions are the volume's problems, the gravest first.
	Conditions []Condition `json:"conditions,omitempty"`
}

// Attributes are written as set-attr takes them.
type Attributes struct {
	Replicas      string `json:"replicas,omitempty"`
	FailureDomain string `json:"failure_domain,omitempty"`
	ChunkSize     uint64 `json:"chunk_size,omitempty"`
	Tier          *int   `json:"tier,omitempty"`
}

// NewVolume converts a file to its view.
func NewVolume(f *metapb.FileInfo) Volume {
	view := Volume{
		Name: strings.TrimPrefix(f.GetPath(), "/"), Directory: f.GetDirectory(), ID: f.GetId(), Size: f.GetSize(),
		Attributes: NewAttributes(f.GetEffective()),
		Chunks:     f.GetChunks(), Degraded: f.GetDegradedChunks(), Blocked: f.GetUnwritableChunks(), Offline: f.GetLostChunks(),
		Losses: f.GetLosses(), Lost: f.GetLostBlocks(), Waiting: f.GetWaiting(),
		Epoch: f.GetEpoch(), Holder: f.GetHolder(), HolderHost: f.GetHolderHost(), Clean: f.GetClean(), Created: f.GetCreatedUnix(),
		Snapshots:  max(f.GetSnapshots(), uint64(max(len(f.GetLayers()), 1)-1)),
		Flattening: f.GetFlattening(), Link: f.GetLink(),
		Dates: Dates{f.GetVerifiedUnix(), f.GetNeverVerified()},
	}
	if o := f.GetParent(); o != nil {
		view.Parent = strings.TrimPrefix(o.GetPath(), "/") + "@" + o.GetName()
		if o.GetPath() != f.GetPath() { // otherwise it was switched to a snapshot of its own
			view.CloneOf = view.Parent
		}
	}
	if len(f.GetConditions()) > 0 {
		view.Conditions = newConditions(f.GetConditions())
	}
	view.Quotas = newQuotas(f.GetQuotas())
	if i := f.GetIncoming(); i != nil {
		view.Import = &Import{uuidText(i.GetSnapshot()), uuidText(i.GetBase()), i.GetUpto()}
	}
	if s := f.GetSchedule(); s != nil {
		view.Schedule = &Schedule{s.GetHourly(), s.GetDaily(), s.GetWeekly()}
	}
	return view
}

// Schedule says how many automatic snapshots are kept.
type Schedule struct {
	Hourly uint32 `json:"hourly"`
	Daily  uint32 `json:"daily"`
	Weekly uint32 `json:"weekly"`
}

// String returns the schedule as the command takes it.
func (s *Schedule) String() string {
	if s == nil {
		return "none"
	}
	var words []string
	for i, n := range []uint32{s.Hourly, s.Daily, s.Weekly} {
		if n > 0 {
			words = append(words, fmt.Sprintf("%s=%d", []string{"hourly", "daily", "weekly"}[i], n))
		}
	}
	return strings.Join(words, " ")
}

// Import is an unfinished import into a volume. Until it has ended, the volume cannot be used.
type Import struct {
	Snapshot string `json:"snapshot_uuid"`
	Base     string `json:"base_uuid"` // zeros: a full import
	Upto     uint64 `json:"upto"`      // everything before this offset is imported and durable
}

// NewVolumes converts files to their views.
func NewVolumes(files []*metapb.FileInfo) []Volume {
	views := make([]Volume, 0, len(files))
	for _, f := range files {
		views = append(views, NewVolume(f))
	}
	return views
}

// NewAttributes converts attributes to their view. Inherited ones stay empty.
func NewAttributes(a *metapb.Attributes) Attributes {
	view := Attributes{FailureDomain: a.GetFailureDomain(), ChunkSize: a.GetChunkSize()}
	if a.GetReplicasNorm() != 0 {
		view.Replicas = fmt.Sprintf("%d:%d", a.GetReplicasNorm(), a.GetReplicasMin())
	}
	if a.GetTier() != 0 {
		tier := int(a.GetTier() - 1)
		view.Tier = &tier
	}
	return view
}

// State returns one word for the volume's gravest problem.
func (v Volume) State() string {
	switch {
	case v.Directory:
		return ""
	case v.Import != nil:
		return "importing"
	case v.Offline > 0:
		return "offline"
	case v.Blocked > 0 || v.is("blocked"):
		return "blocked"
	case v.Degraded > 0 || v.is("degraded"):
		return "degraded"
	}
	return "healthy"
}

// is reports whether the volume's gravest condition has this severity.
func (v Volume) is(severity string) bool {
	return len(v.Conditions) > 0 && v.Conditions[0].Severity == severity
}

// reason explains why the volume is not healthy.
func (v Volume) reason() string {
	if len(v.Conditions) == 0 {
		return ""
	}
	return v.Conditions[0].What
}

// used returns the client that uses the volume now.
func (v Volume) used() string {
	switch {
	case v.Holder == "":
		return ""
	case v.HolderHost != "":
		return v.HolderHost
	}
	return v.Holder
}

// VolumeTable writes volumes as a table.
func VolumeTable(w io.Writer, volumes []Volume) error {
	volumes = OneLine(volumes)
	header, rows := []string{"NAME", ">SIZE", ">CHUNKS", ">REPLICAS", "STATUS", "USED BY"}, make([][]string, 0, len(volumes))
	clones := slices.ContainsFunc(volumes, func(v Volume) bool { return v.CloneOf != "" })
	if clones {
		header = append(header, "CLONE OF")
	}
	reasons := slices.ContainsFunc(volumes, func(v Volume) bool { return v.reason() != "" })
	if reasons {
		header = append(header, "REASON")
	}
	for _, v := range volumes {
		row := []string{v.Name + "/", "", "", v.Replicas, "", ""}
		if v.Link != "" {
			row[0], row[3] = v.Name+" -> "+v.Link, ""
		} else if !v.Directory {
			row = []string{v.Name, size.Format(v.Size), strconv.FormatUint(v.Chunks, 10), v.Replicas, v.State(), v.used()}
		}
		if clones {
			row = append(row, v.CloneOf)
		}
		if reasons {
			row = append(row, v.reason())
		}
		rows = append(rows, row)
	}
	return Table(w, header, rows)
}

// VolumeAttributes writes the output of get-attr.
func VolumeAttributes(w io.Writer, v Volume) error {
	v = OneLine(v)
	var lines strings.Builder
	fmt.Fprintf(&lines, "File: '/%s'\nAttributes:\n", v.Name)
	if !v.Directory {
		fmt.Fprintf(&lines, "  size=%s\n", size.Format(v.Size))
	}
	for _, pair := range v.pairs() {
		fmt.Fprintf(&lines, "  %s=%s\n", pair[0], pair[1])
	}
	for _, q := range v.Quotas {
		fmt.Fprintf(&lines, "Quota: %s\n", q)
	}
	if v.Chunks > 0 {
		fmt.Fprintf(&lines, "Verified: %s\n", v.Dates)
	}
	if v.Snapshots > 0 {
		fmt.Fprintf(&lines, "Snapshots: %d\n", v.Snapshots)
	}
	if v.Schedule != nil {
		fmt.Fprintf(&lines, "Snapshots taken: %s\n", v.Schedule)
	}
	if v.Import != nil {
		fmt.Fprintf(&lines, "Import: of %s, has not ended; the first %d bytes are there\n", v.Import.Snapshot, v.Import.Upto)
	}
	if v.Parent != "" {
		fmt.Fprintf(&lines, "Reads from: %s%s\n", v.Parent, yesNo(v.Flattening, " (being flattened)", ""))
	}
	writeConditions(&lines, v.Conditions)
	if v.Waiting > 0 {
		fmt.Fprintf(&lines, "Full: %d requests wait for room\n", v.Waiting)
	}
	if v.Losses > 0 {
		fmt.Fprintf(&lines, "Losses: %s\n", losses(v.Losses))
	}
	if v.Lost > 0 {
		fmt.Fprintf(&lines, "Lost: %s\n", lostBlocks(v.Lost))
	}
	_, err := io.WriteString(w, lines.String())
	return err
}

func (a Attributes) pairs() (pairs [][2]string) {
	if a.Replicas != "" {
		pairs = append(pairs, [2]string{"replicas", a.Replicas})
	}
	if a.FailureDomain != "" {
		pairs = append(pairs, [2]string{"failure-domain", a.FailureDomain})
	}
	if a.ChunkSize != 0 {
		pairs = append(pairs, [2]string{"chunk-size", size.Format(a.ChunkSize)})
	}
	if a.Tier != nil {
		pairs = append(pairs, [2]string{"tier", strconv.Itoa(*a.Tier)})
	}
	return pairs
}
