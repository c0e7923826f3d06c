package consensus

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/smallfile"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
)

const (
	// proveInterval is how often a restarted server checks whether its log is complete;
	// askInterval, how often it asks the other servers.
	proveInterval = 10 * time.Millisecond
	askInterval   = 100 * time.Millisecond
	// askTimeout is how long a server that is up may take to answer.
	askTimeout = time.Second
	// speakTimeout is how long to wait for the remaining chunk servers after some have reported
	// what they have seen committed. A chunk server that is up looks for a leader more often than
	// that.
	speakTimeout = 3 * time.Second
	// silenceTimeout is how long to wait if no chunk server has reported anything.
	silenceTimeout = 30 * time.Second
	// sameLeap: if another server that was started within so many seconds has raised the term, this
	// one does not raise it again.
	sameLeap = 60
	// eraLength divides a term into an era and a time in seconds. A wrong date begins a new era.
	eraLength = 1 << 32
)

// Peers reaches the other metadata servers.
type Peers interface {
	// Addresses returns their client addresses.
	Addresses() []string
	// Ask asks one of them what it knows.
	Ask(ctx context.Context, address string) (*metapb.MembersReply, error)
	// ClientAddr returns the address by which they know this server.
	ClientAddr() string
}

// ProverConfig configures a Prover.
type ProverConfig struct {
	Dir       string
	ClusterID []byte
	Member    uint64 // this server's number
	Log       *slog.Logger
	LeftOut   rules.Set
}

// Prover finds out whether a server's log has every committed entry, and then lifts its [VoteFloor]
// (R14). It exchanges claims with other servers, which say what each has seen committed.
type Prover struct {
	config ProverConfig
	seen   *position.Record // what this server has seen committed
	floor  *VoteFloor
	began  time.Time
	node   *Node  // set by Start
	raised uint64 // the term with which this server began an era; only Run uses it
}

// OpenProver opens the record of what a server has seen committed. If only the log was restored
// from a backup, the record knows of later changes. The Prover can be used once it was passed to
// [Start].
func OpenProver(c ProverConfig) (*Prover, error) {
	seen, err := position.Open(filepath.Join(c.Dir, SeenFile))
	if errors.Is(err, position.ErrCorrupt) {
		c.Log.Warn("the last known commit position was lost", "error", err)
	} else if err != nil {
		return nil, err
	}
	return &Prover{config: c, seen: seen, floor: NewVoteFloor(c.Log, seen), began: time.Now()}, nil
}

// Close closes the record.
func (p *Prover) Close() error { return p.seen.Close() }

// MayLead returns nil if this server may lead; otherwise an error that explains why not.
func (p *Prover) MayLead() error { return p.floor.MayLead() }

// Claim tells other metadata servers what this one has seen committed.
func (p *Prover) Claim() position.Claim {
	return position.Claim{Cluster: p.cluster(), Who: p.name(), Position: p.seen.Get()}
}

func (p *Prover) name() string    { return MemberName(string(ServerID(p.config.Member))) }
func (p *Prover) cluster() string { return hex.EncodeToString(p.config.ClusterID) }

// Answer adds to a reply what another server's Prover needs to know.
func (p *Prover) Answer(out *metapb.MembersReply) error {
	out.Term, out.Seen = p.node.CurrentTerm(), append(p.floor.Claims(), p.Claim().Encode())
	out.Nonvoter = !p.node.Votes()
	end, err := p.node.History.End()
	if err == nil && p.floor.Lack() == "" { // else how far this log reaches means nothing
		out.Last = ToMessage(end)
	}
	return err
}

// ReceiveFromCaller is Receive for a claim that its server has sent itself.
func (p *Prover) ReceiveFromCaller(v string) bool {
	if p.Receive(v) {
		return true
	}
	if c, ok := position.Decode(v); ok && c.Cluster == p.cluster() {
		p.floor.HasCalled(c.Who)
	}
	return false
}

// Receive handles an encoded claim, and reports whether this server leads and misses something of
// it. Such a leader should not have been elected, so it stops leading.
func (p *Prover) Receive(v string) bool {
	c, ok := position.Decode(v)
	if !ok || p.config.LeftOut.Has(rules.R14) || c.Cluster != p.cluster() || c.Who == p.name() || p.UnderRecovery() {
		return false
	}
	if !p.floor.Receive(c) || !p.node.Leads() {
		return false
	}
	p.node.Transport.Withhold()
	return true
}

// UnderRecovery reports whether an administrator has recovered the cluster from this server's
// metadata, and they are still being verified. What others have seen committed does not count then.
func (p *Prover) UnderRecovery() bool {
	_, err := os.Stat(filepath.Join(p.config.Dir, VerifyingFile))
	return err == nil
}

// Run returns when the log is known to be complete, the context ends or failed is closed. An error
// means that the server cannot stand for election.
func (p *Prover) Run(ctx context.Context, failed <-chan struct{}, peers Peers) error {
	asked := time.Time{}
	for {
		if why := p.proof(); why != "" {
			return p.proven(why)
		}
		if leader, _ := p.node.Leader(); (leader == "" || p.node.Alone()) && time.Since(asked) >= askInterval {
			asked = time.Now()
			if p.askAll(ctx, peers) {
				return p.proven("no member has a newer log")
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-failed:
			return nil
		case <-time.After(proveInterval):
		}
	}
}

func (p *Prover) proven(why string) error {
	p.floor.Prove(why)
	return p.node.Elect()
}

// proof returns the reason why the log is known to be complete without asking others, or "".
func (p *Prover) proof() string {
	if p.UnderRecovery() {
		return "the metadata was recovered"
	}
	if p.config.LeftOut.Has(rules.R14) {
		return "forced by a test"
	}
	led := p.node.Transport.LeaderCommit()
	if led == nil || led.Index == 0 || p.node.CommitIndex() < led.Index {
		return ""
	}
	if at, err := p.node.History.At(led.Index); err != nil || at.Term != led.Term { // the leader itself has committed nothing in its term yet
		return ""
	}
	return "this server has all entries that the leader has committed"
}

// askAll asks every server that could know more, when this server has no leader. It reports whether
// none of them does.
func (p *Prover) askAll(ctx context.Context, peers Peers) bool {
	own, err := p.node.History.End()
	if err != nil {
		p.config.Log.Error("cannot read the Raft log", "error", err)
		return false
	}
	if !p.node.Votes() {
		p.floor.WaitsFor("waiting to be promoted to voter by a leader")
		return false
	}
	others := p.askOthers(ctx, peers)
	if others.leader {
		p.floor.WaitsFor("waiting for the current leader to report its commit position")
		return false
	}
	if silent := p.silent(others); silent != "" {
		p.floor.WaitsFor(silent)
		return false
	}
	if len(others.from) < p.node.Voters()-1 {
		if term := p.termAbove(others.term, time.Now()); term > others.term {
			others.term = term
			p.node.Transport.RaiseTerm(p.node.ID, term)
		}
	}
	p.floor.Knows(others.reach, others.term)
	if !MarkOf(own).Reaches(others.reach) {
		p.floor.WaitsFor("waiting for a metadata server with a newer log to be elected")
		return false
	}
	if lack := p.floor.Lack(); lack != "" {
		p.floor.WaitsFor(lack)
		return false
	}
	return true
}

// termAbove returns a term that silent servers cannot have reached (R14term), given the latest one
// of the others. That is the time in seconds, in the next era if the known term is ahead of the
// clock. A fixed step would not do: a server that has forgotten its step would repeat it, and reach
// the same term. A server begins only one era, or two whose clocks differ would keep overtaking
// each other.
func (p *Prover) termAbove(known uint64, now time.Time) uint64 {
	switch clock := known - known%eraLength + uint64(max(now.Unix(), 0))%eraLength; {
	case known+sameLeap < clock:
		return clock
	case known > clock+sameLeap && p.raised == 0:
		p.raised = clock + eraLength
	}
	return max(known, p.raised)
}

// replies sums up the replies of the other metadata servers.
type replies struct {
	from   map[string]bool // the members' numbers; for versions that do not send them, addresses
	reach  Mark            // the farthest that one of their logs reaches
	term   uint64
	leader bool // one of them knows a leader
}

func (p *Prover) askOthers(ctx context.Context, peers Peers) replies {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a := replies{from: map[string]bool{}}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, address := range peers.Addresses() {
		asking.Go(func() {
			r, err := peers.Ask(ctx, address)
			if err != nil || !bytes.Equal(r.ClusterId, p.config.ClusterID) || r.Id == p.config.Member {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			a.take(address, r, peers.ClientAddr())
			for _, seen := range r.Seen {
				p.Receive(seen)
			}
		})
	}
	asking.Wait()
	for _, s := range p.node.Servers() {
		if s.Suffrage != raft.Voter { // one that lost its vote while it was down does not know that yet
			delete(a.from, string(s.ID))
		}
	}
	return a
}

// take adds a reply. A member may still take this server, which has just been restarted, for the
// leader; that does not count.
func (a *replies) take(address string, r *metapb.MembersReply, asks string) {
	a.leader = a.leader || r.Leader != "" && r.Leader != asks
	a.term = max(a.term, r.Term)
	if r.Nonvoter { // it cannot stand in for a silent voter, and its log cannot win an election (R14)
		return
	}
	if r.Id != 0 {
		address = string(ServerID(r.Id))
	}
	a.from[address] = true
	if at := MarkOf(FromMessage(r.Last)); !a.reach.Reaches(at) {
		a.reach = at
	}
}

// silent names the chunk servers that could know more and have not reported yet, while there is
// reason to wait for them. There is none if all other voters have replied.
func (p *Prover) silent(a replies) string {
	others := p.node.Voters() - 1
	if others > 0 && len(a.from) >= others {
		return ""
	}
	var missing []string
	known := ReadChunkServers(p.config.Dir)
	for _, who := range known {
		if !p.floor.HasClaim(who) {
			missing = append(missing, who)
		}
	}
	patience := silenceTimeout
	if others == 0 || len(missing) < len(known) { // a lone server elects itself in any case, and stops leading if it hears of something that it misses
		patience = speakTimeout
	}
	if len(missing) == 0 || time.Since(p.began) >= patience {
		return ""
	}
	return fmt.Sprintf("waiting for the commit position of %s for up to %v", strings.Join(missing, ", "), patience)
}

// Remember stores the committed position for the next start, and the names of the chunk servers
// that know it.
func (p *Prover) Remember() error {
	committed, err := p.node.History.Committed()
	if err != nil {
		return err
	}
	return errors.Join(p.seen.Raise(committed), p.seen.Sync(), p.writeChunkServers())
}

// writeChunkServers stores the names of the cluster's chunk servers. A name is removed only when
// the state says that its server was dropped: after a start the state lacks what the log has, and
// that is when the list is needed.
func (p *Prover) writeChunkServers() error {
	stored := ReadChunkServers(p.config.Dir)
	live := map[string]bool{}
	for _, name := range stored {
		live[name] = true
	}
	err := p.node.Machine.View(func(v *fsm.View) error {
		for _, c := range v.Servers() {
			live[ChunkServerName(c.Id)] = !c.Dropped
		}
		return nil
	})
	maps.DeleteFunc(live, func(_ string, is bool) bool { return !is })
	names := slices.Sorted(maps.Keys(live))
	if err != nil || slices.Equal(names, stored) {
		return err
	}
	data, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return smallfile.Replace(filepath.Join(p.config.Dir, ChunkServersFile), append(data, '\n'), 0o600)
}

// ChunkServerName is the name of a chunk server in its claims.
func ChunkServerName(id uint32) string { return fmt.Sprint("chunk server ", id) }

// ReadChunkServers returns the stored names, none if there is no list.
func ReadChunkServers(dir string) (names []string) {
	data, err := smallfile.Read(filepath.Join(dir, ChunkServersFile), smallfile.DefaultLimit)
	if err != nil || json.Unmarshal(data, &names) != nil {
		return nil
	}
	return names
}
