package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/monitoring/health"
)

// Status is the state of the cluster.
type Status struct {
	Cluster         string           `json:"cluster"`
	ClusterID       string           `json:"cluster_id"`
	Health          string           `json:"health" doc:"healthy, degraded, blocked, failure or unknown."`
	Conditions      []Condition      `json:"conditions" doc:"The cluster's problems, the most severe first."`
	Chunks          views.Chunks     `json:"chunks"`
	MetadataServers []MetadataServer `json:"metadata_servers"`
	ChunkServers    []ChunkServer    `json:"chunk_servers"`
	Packing         *views.Packing   `json:"packing,omitempty" doc:"Absent if no volume uses erasure coding or compression."`
}

// Condition is a problem of the cluster.
type Condition struct {
	Condition string   `json:"condition" doc:"A name that never changes."`
	Severity  string   `json:"severity"`
	Kind      string   `json:"kind,omitempty"`
	Objects   []string `json:"objects"`
	Summary   string   `json:"summary"`
	Advice    string   `json:"advice,omitempty"`
	Meaning   string   `json:"meaning,omitempty" doc:"What the condition means in general."`
	Runbook   string   `json:"runbook,omitempty" doc:"The page of the manual with the steps to take."`
}

// kind converts a kind of objects. The command line's JSON keeps its released term for a directory.
func kind(released string) string {
	if released == health.Folder {
		return "directory"
	}
	return released
}

// MetadataServer is a member of the quorum.
type MetadataServer struct {
	ID      uint64 `json:"id"`
	Address string `json:"address"`
	Status  string `json:"status"`
	Leader  bool   `json:"leader"`
	Version string `json:"version,omitempty"`
}

// ChunkServer stores replicas on one disk.
type ChunkServer struct {
	ID      uint32      `json:"id"`
	Address string      `json:"address"`
	Status  string      `json:"status" doc:"active, releasing, failing, inactive, offline or dropped."`
	Tier    uint32      `json:"tier"`
	Space   views.Space `json:"space"`
	Version string      `json:"version,omitempty"`
}

func newChunkServer(c views.CS) ChunkServer {
	return ChunkServer{c.ID, c.Address, c.Status, c.Tier, c.Space, c.Version}
}

func (c *caller) getStatus(ctx context.Context, _ *struct{}) (*reply[Status], error) {
	s, err := c.admin.Status(ctx, 0)
	return &reply[Status]{Status{
		Cluster: s.Cluster, ClusterID: s.ClusterID, Health: s.Health, Chunks: s.Chunks, Packing: s.Packing,
		Conditions: views.Map(s.Conditions, func(c views.Condition) Condition {
			return Condition{c.Condition, c.Severity, kind(c.Kind), c.Objects, c.Summary, c.Advice, c.Meaning(), c.Runbook}
		}),
		MetadataServers: views.Map(s.MDS, func(m views.MDS) MetadataServer {
			return MetadataServer{m.ID, m.Address, m.Status, m.Leader, m.Version}
		}),
		ChunkServers: views.Map(s.CS, newChunkServer),
	}}, err
}

// Capacity is the space of a directory and of the cluster, in bytes.
type Capacity struct {
	Quotas      []Quota            `json:"quotas" doc:"The quotas that apply to the directory, the nearest first."`
	Available   *uint64            `json:"available,omitempty" doc:"The size of the largest new volume that these quotas allow. Absent if there are none."`
	Space       *views.Space       `json:"space,omitempty" doc:"The raw space of all chunk servers. Absent for a confined token."`
	Allocatable *views.Allocatable `json:"allocatable,omitempty" doc:"The space for data with the default number of replicas. Absent for a confined token."`

	TenantLimits []TenantLimit `json:"tenant_limits,omitempty" doc:"The limits of a confined token, or else those of the tokens confined to the directory."`

	Growth       *views.Growth       `json:"growth,omitempty" doc:"The time until the cluster is full. Absent for a confined token, and during the first hour."`
	RebuildSpace *views.RebuildSpace `json:"rebuild_space,omitempty" doc:"The failure domain that is hardest to rebuild. Absent for a confined token."`
}

// Quota limits the total size of the volumes below a directory.
type Quota struct {
	Directory string `json:"directory"`
	Limit     uint64 `json:"limit"`
	Used      uint64 `json:"used" doc:"The total size of the volumes, however much of it is allocated."`
}

// quotas returns the quotas of directories in the scope.
func (s scope) quotas(all []views.Quota) []Quota {
	quotas := views.Map(all, func(q views.Quota) Quota { return Quota{strings.TrimPrefix(q.Folder, "/"), q.Limit, q.Used} })
	return slices.DeleteFunc(quotas, func(q Quota) bool { return !s.contains(q.Directory) })
}

func (c *caller) getCapacity(ctx context.Context, in *struct {
	Directory string `query:"directory" doc:"The default is the directory of a confined token, and otherwise the root."`
}) (*reply[Capacity], error) {
	name, err := c.scope.directory(in.Directory)
	if err != nil {
		return nil, err
	}
	d, err := c.cleanDirectory(ctx, name)
	if err != nil {
		return nil, err
	}
	out := Capacity{Quotas: c.scope.quotas(d.Quotas)}
	if left := views.Map(out.Quotas, func(q Quota) uint64 { return q.Limit - min(q.Used, q.Limit) }); len(left) > 0 {
		out.Available = new(slices.Min(left))
	}
	limits, err := c.admin.TenantLimits(ctx, cmp.Or(string(c.scope), name))
	if out.TenantLimits = views.Map(limits, newTenantLimit); err != nil || c.scope.confined() {
		return &reply[Capacity]{out}, err
	}
	s, err := c.admin.Status(ctx, 0)
	out.Space, out.Allocatable = &s.Space, s.Allocatable
	out.Growth, out.RebuildSpace = s.Growth, s.RebuildSpace
	return &reply[Capacity]{out}, err
}

// Event is an entry of the cluster's event log.
type Event struct {
	Number   uint64    `json:"number" doc:"Rises with each event. An event that repeats gets a new number."`
	Time     time.Time `json:"time"`
	System   string    `json:"system"`
	Severity string    `json:"severity" doc:"info, warning or error."`
	Event    string    `json:"event" doc:"A name that never changes."`
	Kind     string    `json:"kind,omitempty" doc:"The kind of the objects, such as volume or directory."`
	Objects  []string  `json:"objects" doc:"Only some of them if there are many."`
	Ended    bool      `json:"ended" doc:"The event reports the end of a condition."`
	Message  string    `json:"message,omitempty" doc:"Absent for a confined token."`
	Count    uint64    `json:"count,omitempty" doc:"How often it has happened. Absent for a confined token."`
}

// event converts an event, unless it is about nothing in the scope. A confined token gets no
// message, because one event can cover the volumes of several directories.
func (s scope) event(e views.Event) (_ Event, visible bool) {
	out := Event{Number: e.Number, Time: e.Time, System: e.System, Severity: e.Severity, Event: e.Event,
		Kind: kind(e.Kind), Objects: s.filter(e.Objects), Ended: e.Ended}
	if s.confined() {
		return out, len(out.Objects) > 0 && (e.Kind == health.Volume || e.Kind == health.Folder)
	}
	out.Message, out.Count = e.Text(), e.Count
	return out, true
}

func (c *caller) listEvents(ctx context.Context, in *struct {
	Paging
	Since    time.Time `query:"since" doc:"Only events at or after this time."`
	Severity string    `query:"severity" enum:"info,warning,error" doc:"The minimum severity."`
}) (*reply[Page[Event]], error) {
	all, err := c.admin.Events(ctx, admin.EventFilter{Since: in.Since, Severity: in.Severity})
	if err != nil {
		return nil, err
	}
	var events []Event
	for _, e := range all {
		if c.scope.confined() && (e.Number <= c.token.EventsAfter || e.Time.Before(c.token.EventsSince)) {
			continue // it can be about an earlier directory of the same name
		}
		if event, visible := c.scope.event(e); visible {
			events = append(events, event)
		}
	}
	return pageOf(events, in.Paging, func(e Event) string { return fmt.Sprintf("%020d", e.Number) })
}
