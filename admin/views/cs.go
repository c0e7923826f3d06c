package views

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// CS is the view of a chunk server.
type CS struct {
	ID           uint32 `json:"id"`
	Status       string `json:"status"` // active, releasing, failing, inactive, offline or dropped
	Address      string `json:"address"`
	Host         string `json:"host"`
	Location     string `json:"location"`
	Tier         uint32 `json:"tier"`
	Space        Space  `json:"space"`
	Replicas     uint64 `json:"replicas"`
	ReplicaCount uint64 `json:"replica_count"`
	Releasing    bool   `json:"releasing"`
	Left         uint64 `json:"chunks_left"` // chunks that still need a replica on a server that is releasing or dropped
	Unverified   uint64 `json:"suspects"`
	Reads        uint64 `json:"reads"`
	Writes       uint64 `json:"writes"`
	ReadB        uint64 `json:"read_bytes"`
	WriteB       uint64 `json:"write_bytes"`
	PulledB      uint64 `json:"pulled_bytes"` // written by rebuilds since its start
	Errors       uint64 `json:"errors"`
	// DiskErrors counts replicas on which the disk has failed to read, write or sync.
	DiskErrors uint64    `json:"disk_errors"`
	Scrubbing  Scrubbing `json:"scrubbing"`
	Journal    uint64    `json:"journal_size"` // bytes of the write journal; 0: none
	JournalU   uint64    `json:"journal_used"`
	Version    string    `json:"version,omitempty"`

	Folder     string      `json:"path,omitempty"`       // on the server's host
	Duplicates []Duplicate `json:"duplicates,omitempty"` // refused copies of the folder
	// Replay is set while a server that was started applies its write journal to the chunk files. It
	// is not up before that has ended.
	Replay *Replay `json:"replay,omitempty"`

	Machine  string    `json:"host_name,omitempty"`
	Activity *Activity `json:"activity,omitempty"` // absent: it is not up, or its version measures nothing

	FileSystem  uint64 `json:"-"` // as in metapb.Server
	Unanswering bool   `json:"-"`
}

// Replay is the progress in a write journal, in bytes. The total is an estimate.
type Replay struct {
	Done  uint64 `json:"done"`
	Total uint64 `json:"total"`
}

func newReplay(r *metapb.Replay) *Replay {
	if r == nil {
		return nil
	}
	return &Replay{r.GetDone(), r.GetTotal()}
}

// String returns the progress as text.
func (r Replay) String() string {
	if r.Total == 0 {
		return "replaying"
	}
	return fmt.Sprintf("replaying %d%% of %s", min(r.Done, r.Total)*100/r.Total, size.Format(r.Total))
}

// State returns the server's state for the table.
func (c CS) State() string {
	if c.Replay != nil {
		return c.Replay.String()
	}
	return c.Status
}

// NewCS converts a chunk server to its view.
func NewCS(c *metapb.Server) CS {
	view := CS{
		ID: c.GetId(), Status: strings.ToLower(c.GetState().String()), Address: c.GetAddress(), Host: c.GetHost(),
		Location: c.GetLocation(), Tier: c.GetTier(), Releasing: c.GetReleasing(), Left: c.GetMembers(),
		Space:    Space{c.GetSpaceTotal(), c.GetSpaceFree(), c.GetSpaceUsed()},
		Replicas: c.GetReplicas(), ReplicaCount: c.GetReplicas(), Unverified: c.GetUnverified(), Reads: c.GetReads(), Writes: c.GetWrites(),
		ReadB: c.GetReadBytes(), WriteB: c.GetWriteBytes(), PulledB: c.GetPulledBytes(), Errors: c.GetErrors(), Version: c.GetVersion(),
		DiskErrors: c.GetDiskErrors(), Scrubbing: newScrubbing(c.GetScrubbing()),
		Journal: c.GetJournalSize(), JournalU: c.GetJournalUsed(), Replay: newReplay(c.GetReplay()),
		Folder: c.GetFolder(), Duplicates: Map(c.GetDuplicates(), newDuplicate),
		Machine: c.GetMachine(), Activity: newActivity(c.GetActivity()), FileSystem: c.GetFileSystem(),
	}
	switch {
	case view.Status != "active":
	case view.Releasing:
		view.Status = "releasing"
	case c.GetFailing():
		view.Status = "failing"
	}
	return view
}

// Present reports whether a server is part of the cluster, or some chunks still need it. Other
// dropped servers are not shown.
func (c CS) Present() bool { return c.Status != "dropped" || c.Left > 0 }

// markUnanswering notes which of the servers the conditions name as not answering their clients.
func markUnanswering(servers []CS, conditions []Condition) {
	for _, c := range conditions {
		if !c.Is(catalog.ChunkServerUnanswering) {
			continue
		}
		for i := range servers {
			servers[i].Unanswering = servers[i].Unanswering || slices.Contains(c.Objects, fmt.Sprint(servers[i].ID))
		}
	}
}

// Recovery is the progress of rebuilding and moving replicas.
type Recovery struct {
	Queued     uint64 `json:"queued"`     // chunks with too few replicas
	Rebuilding uint64 `json:"rebuilding"` // chunks that are being rebuilt
	Releasing  uint64 `json:"releasing"`  // chunks to be moved away from servers that are releasing
	Moving     uint64 `json:"moving"`     // chunks that are being moved: off those servers, to balance them, or for tiers and failure domains
	Rate       uint64 `json:"bytes_per_second"`
	ETA        uint64 `json:"eta_seconds"`
	Moved      uint64 `json:"moved_bytes"` // since the leading metadata server leads
	Rebuilt    uint64 `json:"rebuilt"`
	Stopped    bool   `json:"stopped"`
	Merging    uint64 `json:"folding"` // deleted snapshots whose layers are being merged
}

func newRecovery(r *metapb.Recovery) Recovery {
	return Recovery{r.GetQueued(), r.GetRebuilding(), r.GetReleasing(), r.GetMoving(), r.GetBytesPerSecond(), r.GetEtaSeconds(),
		r.GetMovedBytes(), r.GetRebuilt(), r.GetStopped(), r.GetMerging()}
}

// Pace returns the speed of recovery and the remaining time, to be added to a sentence.
func Pace(r *metapb.Recovery) (out string) {
	if r.GetBytesPerSecond() > 0 {
		out += fmt.Sprintf(", %s/s", size.Format(r.GetBytesPerSecond()))
	}
	if r.GetEtaSeconds() > 0 {
		out += ", about " + Uptime(r.GetEtaSeconds()) + " left"
	}
	return out
}

// Text describes the work in the background; empty: there is none.
func (r Recovery) Text() string {
	pace := Pace(&metapb.Recovery{BytesPerSecond: r.Rate, EtaSeconds: r.ETA})
	var parts []string
	switch {
	case r.Stopped:
		return fmt.Sprintf("suspended because too many chunk servers or hosts are offline; chunks waiting: %d", r.Queued)
	case r.Queued+r.Releasing+r.Rebuilding+r.Moving > 0:
		parts = append(parts, fmt.Sprintf("%s queued for rebuild (%d in progress), %d to release, %d being moved%s",
			english.Count(r.Queued, "chunk"), r.Rebuilding, r.Releasing, r.Moving, pace))
	}
	if r.Merging > 0 {
		parts = append(parts, "merging "+english.Count(r.Merging, "deleted snapshot"))
	}
	return strings.Join(parts, "; ")
}

// Removal is what rm-cs shows of a server.
type Removal struct {
	ID       uint32 `json:"id"`
	Status   string `json:"status"`
	Chunks   uint64 `json:"chunks"`
	Degraded uint64 `json:"degraded"`
	Lost     uint64 `json:"lost"`
}

// Active reports whether the server is up.
func (r Removal) Active() bool { return r.Status == "active" }

// NewRemovals converts the servers that are being removed to their views.
func NewRemovals(r *metapb.RemoveServersReply) []Removal {
	return Map(r.GetServers(), func(s *metapb.Removal) Removal {
		return Removal{s.GetId(), strings.ToLower(s.GetState().String()), s.GetReplicas(), s.GetDegraded(), s.GetLost()}
	})
}
