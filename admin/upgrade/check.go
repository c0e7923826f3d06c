package upgrade

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/release"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// Kind is a kind of daemon, by the name of its command.
type Kind string

// The kinds of daemons. Mounts and other clients count as front ends.
const (
	MetadataServer Kind = daemons.MetadataServer
	ChunkServer    Kind = daemons.ChunkServer
	FrontEnd       Kind = daemons.Targets
)

// Stage returns the place of a kind in an upgrade: all daemons of lower stages come before it.
func (k Kind) Stage() int {
	switch k {
	case MetadataServer:
		return 0
	case ChunkServer:
		return 1
	}
	return 2
}

// Daemon is one process of the cluster.
type Daemon struct {
	Kind    Kind   `json:"daemon"`
	ID      uint64 `json:"id,omitempty"` // of a server
	Host    string `json:"host"`         // a name or an address
	Version string `json:"version"`
	Down    bool   `json:"down,omitempty"` // then Version is the one that it ran last
}

// Obstacle is a reason not to stop a daemon.
type Obstacle struct {
	Code string `json:"code"` // for programs: it stays the same
	What string `json:"what"`
	// Lasting says that waiting does not help: the cluster is built so that requests pause while
	// such a daemon restarts.
	Lasting bool `json:"lasting"`
}

// State is what is known about a cluster at one moment.
type State struct {
	Status  *metapb.StatusReply
	Daemons []*metapb.Daemon
	Silent  []uint64 // metadata servers that did not answer this host
	// Restarting lists the hosts that have the upgrade lock or are taking it.
	Restarting []string
	// Volumes is needed only for decisions about chunk servers.
	Volumes []*metapb.FileInfo
}

// mostBehind is how many entries of the log a metadata server may lack and still count for the
// majority. With more, commits would wait until it has caught up.
const mostBehind = 1000

// Order returns the daemons that run another version, in the order of an upgrade. The leader is the
// last of the metadata servers, so that there is only one election. Chunk servers that are down
// are left out: they get the installed version when they start.
func (s State) Order(version string) []Daemon {
	return slices.DeleteFunc(s.All(), func(d Daemon) bool { return d.Version == version })
}

// Missed returns the metadata servers that are down and last ran another version. They delay no
// restart, but the cluster cannot reach the new metadata level without them.
func (s State) Missed(version string) (all []Daemon) {
	for _, m := range s.Status.GetMds() {
		if m.State == metapb.Mds_UNAVAIL && m.Version != version {
			all = append(all, Daemon{Kind: MetadataServer, ID: m.Id, Host: s.hostOf(m), Version: m.Version, Down: true})
		}
	}
	return all
}

// Refused returns one entry for each host with programs that the cluster refuses as too old. They
// cannot register, so the other lists lack them.
func (s State) Refused() (all []Daemon) {
	for _, c := range s.Status.GetConditions() {
		if c.Code != catalog.VersionTooOld.String() {
			continue
		}
		for _, host := range c.Objects {
			all = append(all, Daemon{Kind: "refused", Host: host, Version: "before " + release.Oldest})
		}
	}
	return all
}

// All returns the daemons in the order of an upgrade that has not begun.
func (s State) All() (all []Daemon) {
	for _, leads := range []bool{false, true} {
		for _, m := range s.Status.GetMds() {
			if m.Leader == leads && m.State != metapb.Mds_UNAVAIL {
				all = append(all, Daemon{Kind: MetadataServer, ID: m.Id, Host: s.hostOf(m), Version: m.Version})
			}
		}
	}
	for _, c := range s.Status.GetServers() {
		if c.State == metapb.Server_ACTIVE {
			all = append(all, Daemon{Kind: ChunkServer, ID: uint64(c.Id), Host: cmp.Or(c.Machine, c.Host), Version: c.Version})
		}
	}
	for _, d := range s.Daemons {
		if k := Kind(d.Kind); k.Stage() == FrontEnd.Stage() && d.SilentUnix == 0 {
			all = append(all, Daemon{Kind: k, Host: d.Host, Version: d.Version})
		}
	}
	return all
}

func (s State) hostOf(m *metapb.Mds) string {
	for _, d := range s.Daemons {
		if Kind(d.Kind) == MetadataServer && d.Number == m.Id {
			return d.Host
		}
	}
	return m.Address
}

// Obstacles returns the reasons not to stop one daemon of any of the kinds now. What passes with
// time holds up daemons of all kinds: a cluster that is repairing itself is left alone.
func (s State) Obstacles(kinds ...Kind) []Obstacle {
	all := slices.Concat(s.lock(), s.tooOld(), s.majority(), s.chunkServers(), s.replicas(), s.shards())
	if slices.Contains(kinds, MetadataServer) {
		all = append(all, s.fewMetadataServers()...)
	}
	if slices.Contains(kinds, ChunkServer) {
		all = append(all, s.fewReplicas()...)
	}
	return all
}

// earlier reports daemons that come before those of a kind, and do not have the version yet.
func (s State) earlier(kind Kind, version string) []Obstacle {
	var hosts []string
	order := s.Order(version)
	for _, d := range order {
		if d.Kind == order[0].Kind && d.Kind.Stage() < kind.Stage() && !slices.Contains(hosts, d.Host) {
			hosts = append(hosts, d.Host)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return passing("order", "%s must be upgraded first and does not yet run version %s on %s", order[0].Kind, version, some(hosts))
}

// tooOld reports the daemons that the new version would refuse, and so cut off from their volumes.
func (s State) tooOld() []Obstacle {
	var names []string
	for _, d := range s.Daemons {
		if d.SilentUnix == 0 && daemons.IsTooOld(d) {
			names = append(names, fmt.Sprintf("%s on %s (%s)", d.Kind, d.Host, d.Version))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return passing("version-too-old", "the new version would refuse what is older than %s; restart or remount these first: %s",
		release.Oldest, some(names))
}

func (s State) lock() []Obstacle {
	if len(s.Restarting) == 0 {
		return nil
	}
	return passing("restarting", "a daemon is being restarted on %s", some(s.Restarting))
}

// voters returns the number of metadata servers with a vote, and those of them that a majority
// cannot count on now.
func (s State) voters() (voters int, missing []uint64) {
	for _, m := range s.Status.GetMds() {
		if m.Votes() {
			voters++
			if m.State != metapb.Mds_AVAIL || m.Behind > mostBehind || slices.Contains(s.Silent, m.Id) {
				missing = append(missing, m.Id)
			}
		}
	}
	return voters, missing
}

func (s State) majority() []Obstacle {
	for _, m := range s.Status.GetMds() {
		if m.State == metapb.Mds_JOINING { // its vote may come at any moment, and change the majority
			return passing("metadata-server-joining", "metadata server %d is joining the cluster", m.Id)
		}
	}
	voters, missing := s.voters()
	if len(missing) == 0 || voters-len(missing)-1 > voters/2 {
		return nil
	}
	return passing("metadata-majority", "a restart would lose the quorum of the %d metadata servers (down or lagging: %s)", voters, some(missing))
}

func (s State) fewMetadataServers() []Obstacle {
	voters, _ := s.voters()
	if voters-1 > voters/2 {
		return nil
	}
	return []Obstacle{{Code: "few-metadata-servers", Lasting: true,
		What: fmt.Sprintf("the cluster pauses while a metadata server restarts, because it has only %d instead of at least 3", voters)}}
}

// chunkServers reports servers whose replicas may be missing although the leader's counts do not
// show it yet. The replicas of a server that is offline were made again elsewhere, or are counted.
func (s State) chunkServers() (all []Obstacle) {
	var down, unverified []uint32
	for _, c := range s.Status.GetServers() {
		switch {
		case c.State == metapb.Server_INACTIVE, c.State == metapb.Server_UNKNOWN:
			down = append(down, c.Id)
		case c.State == metapb.Server_ACTIVE && c.Unverified > 0:
			unverified = append(unverified, c.Id)
		}
	}
	if len(down) > 0 {
		all = passing("chunk-server-down", "chunk servers are down: %s", some(down))
	}
	if len(unverified) > 0 {
		all = append(all, passing("replicas-unverified", "chunk servers have unverified replicas: %s", some(unverified))...)
	}
	return all
}

func (s State) replicas() []Obstacle {
	switch n := max(s.Status.GetDegraded(), s.Status.GetUnwritable(), s.Status.GetLost()); {
	case s.Status.GetVerifying():
		return passing("metadata-recovered", "the recovered metadata is still being verified against the chunk servers")
	case n > 0:
		return passing("replicas-missing", "replicas are missing for %d of %d chunks", n, s.Status.GetChunks())
	case s.Status.GetAwaiting() > 0:
		return passing("blocks-bad", "corrupt blocks in %s are awaiting repair", english.Count(s.Status.GetAwaiting(), "chunk"))
	}
	return nil
}

// shards reports packs that lack shards. They are not among the degraded chunks.
func (s State) shards() []Obstacle {
	p := s.Status.GetPacking()
	if p.GetDegraded() == 0 {
		return nil
	}
	return passing("shards-missing", "shards are missing for %d of %d packs", p.GetDegraded(), p.GetUsage().GetPacks())
}

// lacksParity reports whether a volume has complete packs that cannot lose a shard. These were
// compressed while the volume had a single replica.
func lacksParity(v *metapb.FileInfo) bool {
	p := v.GetPacking()
	return p != nil && p.Spare != nil && p.GetSpare() == 0 && p.Degraded == 0
}

// fewReplicas reports volumes that need every one of their replicas or shards.
func (s State) fewReplicas() (all []Obstacle) {
	var single, rigid []string
	for _, v := range s.Volumes {
		switch p := v.GetEffective(); {
		case v.Directory || v.Chunks == 0 && v.Snapshots == 0 && v.Holder == "":
		case p.GetReplicasNorm() == 1, lacksParity(v):
			single = append(single, strings.TrimPrefix(v.Path, "/"))
		case p.GetReplicasNorm() <= p.GetReplicasMin():
			rigid = append(rigid, strings.TrimPrefix(v.Path, "/"))
		}
	}
	if len(single) > 0 {
		all = append(all, Obstacle{Code: "single-replica", Lasting: true,
			What: "volumes with a single replica pause while its chunk server restarts: " + some(single)})
	}
	if len(rigid) > 0 {
		all = append(all, Obstacle{Code: "no-spare-replica", Lasting: true,
			What: "writes to volumes that require all of their replicas pause while a chunk server restarts: " + some(rigid)})
	}
	return all
}

// Passing returns the obstacles that are not lasting.
func Passing(all []Obstacle) []Obstacle {
	return slices.DeleteFunc(slices.Clone(all), func(o Obstacle) bool { return o.Lasting })
}

// Describe returns the obstacles as one line.
func Describe(all []Obstacle) string {
	return strings.Join(views.Map(all, func(o Obstacle) string { return o.What }), "; ")
}

func passing(code, format string, args ...any) []Obstacle {
	return []Obstacle{{Code: code, What: fmt.Sprintf(format, args...)}}
}

// mostNamed is how many objects an obstacle names.
const mostNamed = 5

func some[T any](all []T) string {
	names := views.Map(all[:min(len(all), mostNamed)], func(one T) string { return fmt.Sprint(one) })
	if len(all) > mostNamed {
		names = append(names, fmt.Sprintf("and %d more", len(all)-mostNamed))
	}
	return strings.Join(names, ", ")
}
