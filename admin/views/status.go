package views

import (
	"fmt"

	"pstorage/meta/metapb"
)

// Status is the summary of the whole cluster.
type Status struct {
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	Health    string `json:"health"` // healthy, degraded, blocked, failure or unknown
	// Conditions are the cluster's problems, the gravest first.
	Conditions []Condition `json:"conditions"`
	Space      Space       `json:"space"`
	// Allocatable is how much more data fits, with all copies taken into account; absent: not known
	// now.
	Allocatable *Allocatable      `json:"allocatable,omitempty"`
	Chunks      Chunks            `json:"chunks"`
	Files       uint64            `json:"files"`
	Size        uint64            `json:"size"`
	Clients     uint64            `json:"clients"`
	Scrubbing   Scrubbing         `json:"scrubbing"`
	Repaired    uint64            `json:"repaired_chunks"`
	Losses      uint64            `json:"losses"` // how often a chunk has lost writes that were not flushed
	Lost        uint64            `json:"lost_blocks"`
	Awaiting    uint64            `json:"awaiting"` // chunks with bad blocks of which a server that is down may have a good copy
	Waiting     Waiting           `json:"waiting"`
	Verifying   bool              `json:"doubted"` // after mds-recover: volumes cannot be opened yet
	Unreported  []uint32          `json:"unheard"` // chunk servers that this still waits for
	Recovery    Recovery          `json:"recovery"`
	MDS         []MDS             `json:"mds"`
	CS          []CS              `json:"cs"`
	Config      map[string]string `json:"config"`
	// NotJoined are the addresses of machines that use the cluster and have not joined. They are
	// shown once others have, until the cluster is closed.
	NotJoined []string `json:"strangers,omitempty"`
	// Networks are those that the cluster was given, with the addresses in each.
	Networks []Network `json:"networks,omitempty"`
	// Protection is that of connections.
	Protection *Protection `json:"protection,omitempty"`
	// IO is what all clients did together.
	IO          *IO          `json:"io,omitempty"`
	InUse       []Client     `json:"active_clients"`
	States      *ChunkStates `json:"chunk_states,omitempty"`
	Led         uint64       `json:"epoch_seconds,omitempty"` // for how long the leading metadata server has led
	Replication *Replication `json:"replication,omitempty"`
	License     *License     `json:"license,omitempty"`
	Rooms       []Room       `json:"rooms"`
	Disks       []Disk       `json:"disks,omitempty"`
	// Growth is absent until there is an hour of history.
	Growth *Growth `json:"growth,omitempty"`
	// RebuildSpace is absent if the cluster has no spare failure domain to rebuild on.
	RebuildSpace *RebuildSpace `json:"rebuild_space,omitempty"`
	// Packing is absent if no volume uses erasure coding or compression.
	Packing *Packing `json:"packing,omitempty"`
	// Trash is absent if it is empty.
	Trash *TrashTotals `json:"trash,omitempty"`
	// History is what top shows of the last day; nil: it was not asked for, or not given.
	History *History `json:"-"`
	Events  []Event  `json:"events"` // the last ones, the oldest first
}

// Waiting counts the requests that wait for space in a full cluster, and their volumes.
type Waiting struct {
	Requests uint64 `json:"requests"`
	Volumes  uint64 `json:"volumes"`
}

// Space is the disk space of one chunk server or of all, in bytes. The space of a file system
// counts only once, even if several chunk servers use it.
type Space struct {
	Total uint64 `json:"total"`
	Free  uint64 `json:"free"`
	Used  uint64 `json:"used"`
}

// Allocatable is the space for data with the default number of copies, in bytes.
type Allocatable struct {
	Free  uint64 `json:"free"`
	Total uint64 `json:"total"` // if the cluster were empty
}

// Chunks counts chunks by state. Degraded chunks have fewer replicas than they should. Blocked
// ones, which are degraded too, have too few to take writes. Offline ones, which are blocked too,
// have no replica that can be read now. The text counts each chunk only in its gravest state.
type Chunks struct {
	Total       uint64 `json:"total"`
	Healthy     uint64 `json:"healthy"`
	Degraded    uint64 `json:"degraded"`
	Blocked     uint64 `json:"blocked"`
	Offline     uint64 `json:"offline"`
	Replicating uint64 `json:"replicating"`
}

// NewStatus converts the status of a cluster to its view.
func NewStatus(s *metapb.StatusReply) Status {
	view := Status{
		Cluster: s.GetCluster(), ClusterID: fmt.Sprintf("%x", s.GetClusterId()), Files: s.GetFiles(), Size: s.GetSize(), Clients: s.GetClients(),
		Chunks: Chunks{
			Total: s.GetChunks(), Healthy: s.GetHealthy(), Degraded: s.GetDegraded(), Blocked: s.GetUnwritable(),
			Offline: s.GetLost(), Replicating: s.GetSyncing(),
		},
		Scrubbing: newScrubbing(s.GetScrubbing()), Repaired: s.GetRepaired(), Losses: s.GetLosses(), Lost: s.GetLostBlocks(), Awaiting: s.GetAwaiting(),
		Waiting: Waiting{s.GetWaiting(), s.GetWaitingFiles()}, Recovery: newRecovery(s.GetRecovery()),
		Verifying: s.GetVerifying(), Unreported: append([]uint32{}, s.GetUnheard()...),
		MDS: NewMDS(s), CS: Map(s.GetServers(), NewCS), Config: s.GetConfig(), NotJoined: s.GetStrangers(),
	}
	view.IO, view.InUse, view.States, view.Led = newIO(s.GetIo()), Map(s.GetInUse(), newClient), newChunkStates(s.GetStates()), s.GetLedSeconds()
	view.Replication, view.Rooms = newReplication(s.GetReplication()), Map(s.GetRooms(), newRoom)
	view.Growth, view.RebuildSpace = newGrowth(s.GetGrowth()), newRebuildSpace(s.GetRebuildSpace())
	view.Trash, view.Packing = newTrashTotals(s), NewPacking(s.GetPacking())
	view.Events = NewEvents(s.GetEvents())
	view.License = NewLicense(s.GetLicense())
	view.Disks = Map(s.GetDisks(), NewDisk)
	view.Networks = Map(s.GetNetworks(), newNetwork)
	view.Protection = newProtection(s.GetProtection())
	for _, server := range view.CS {
		view.Space.Used += server.Space.Used
	}
	view.Space.Total, view.Space.Free = metapb.SpaceOf(s.GetServers())
	if a := s.GetAllocatable(); a != nil {
		view.Allocatable = &Allocatable{a.GetAvailable(), a.GetCapacity()}
	}
	view.Conditions = newConditions(s.GetConditions())
	markUnanswering(view.CS, view.Conditions)
	if view.Health = healthWord(s.GetHealth()); view.Health == "" {
		view.Health = view.health()
	}
	return view
}

// health returns one word for the cluster's gravest problem. It is used if the metadata servers are
// of a version that does not report conditions.
func (s Status) health() string {
	switch {
	case s.Chunks.Offline > 0 || s.Recovery.Stopped || s.Verifying:
		return "failure"
	case s.Chunks.Blocked > 0 || s.Waiting.Requests > 0:
		return "blocked"
	case s.Chunks.Degraded > 0 || s.Avail() < s.Present() || s.MDSDown():
		return "degraded"
	}
	return "healthy"
}

// Avail returns the number of servers that are up, and present the number of those that are part of
// the cluster.
func (s Status) Avail() int { return s.Count("active") + s.Count("releasing") }

// Present counts the chunk servers that are not dropped.
func (s Status) Present() int { return len(s.CS) - s.Count("dropped") }

// Count counts the chunk servers with a status.
func (s Status) Count(status string) (n int) {
	for _, c := range s.CS {
		if c.Status == status {
			n++
		}
	}
	return n
}

// Underreplicated reports whether new data gets fewer replicas than configured because chunk
// servers are down.
func (s Status) Underreplicated() bool {
	return s.Replication != nil && s.Replication.Max < s.Replication.Norm && s.Avail() < s.Present() && s.Allocatable != nil
}
