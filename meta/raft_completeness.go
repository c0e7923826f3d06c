package meta

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/metadata"

	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// proveInterval is how often a restarted server checks whether its log is complete; askInterval,
	// how often it asks the other servers.
	proveInterval = 10 * time.Millisecond
	askInterval   = 100 * time.Millisecond
	// speakTimeout is how long to wait for the remaining chunk servers after some have reported what
	// they have seen committed. A chunk server that is up looks for a leader more often than that.
	speakTimeout = 3 * time.Second
	// silenceTimeout is how long to wait if no chunk server has reported anything.
	silenceTimeout = 30 * time.Second
	// sameLeap: if another server that was started within so many seconds has raised the term, this
	// one does not raise it again.
	sameLeap = 60
)

// ownClaim tells other metadata servers what this one has seen committed.
func (s *Server) ownClaim() position.Claim { return s.claim(s.seen.Get()) }

func (s *Server) claim(p position.Position) position.Claim {
	return position.Claim{Cluster: s.clusterID(), Who: consensus.MemberName(string(serverID(s.identity.Node))), Position: p}
}

func (s *Server) clusterID() string { return hex.EncodeToString(s.identity.ClusterID[:]) }

// openSeen opens the record of what this server has seen committed. If only the log was restored
// from a backup, the record knows of later changes.
func (s *Server) openSeen() (err error) {
	s.seen, err = position.Open(filepath.Join(s.config.Dir, seenFile))
	if errors.Is(err, position.ErrCorrupt) {
		s.log.Warn("the last known commit position was lost", "error", err)
		err = nil
	}
	return err
}

// receive handles a caller's claim of what it has seen committed. A leader that misses some of it
// should not have been elected, so it stops leading, and answers nothing. Of nodes, only metadata
// servers and chunk servers keep such a record; claims of others are ignored, or any of them could
// depose a leader.
func (s *Server) receive(ctx context.Context) error {
	if peer, proven := transport.PeerOf(ctx); proven && !peer.Roles.Any(trust.Metadata|trust.Chunks) {
		return nil
	}
	for _, v := range metadata.ValueFromIncomingContext(ctx, position.Header) {
		if s.receiveClaim(v) {
			return s.notLeader()
		}
		if c, ok := position.Decode(v); ok && c.Cluster == s.clusterID() {
			s.floor.HasCalled(c.Who)
		}
	}
	return nil
}

// receiveClaim handles a claim, and tells whether this server leads and misses something of it.
func (s *Server) receiveClaim(v string) bool {
	c, ok := position.Decode(v)
	if !ok || s.config.LeftOut.Has(rules.R14) || c.Cluster != s.clusterID() || c.Who == s.claim(position.Position{}).Who || s.underRecovery() {
		return false
	}
	if !s.floor.Receive(c) || s.node.Raft.State() != raft.Leader {
		return false
	}
	s.node.Transport.Withhold()
	return true
}

// underRecovery tells whether an administrator has recovered the cluster from this server's
// metadata, and they are still being verified. What others have seen committed does not count then.
func (s *Server) underRecovery() bool {
	_, err := os.Stat(filepath.Join(s.config.Dir, verifyingFile))
	return err == nil
}

// prove finds out whether this server's log has every committed entry (consensus.VoteFloor).
func (s *Server) prove(ctx context.Context) {
	defer close(s.proving)
	asked := time.Time{}
	for {
		if why := s.proof(); why != "" {
			s.proven(why)
			return
		}
		if leader, _ := s.node.Raft.LeaderWithID(); (leader == "" || s.node.Alone()) && time.Since(asked) >= askInterval {
			asked = time.Now()
			if s.askAll(ctx) {
				s.proven("no member has a newer log")
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-s.failed:
			return
		case <-time.After(proveInterval):
		}
	}
}

func (s *Server) proven(why string) {
	s.floor.Prove(why)
	if err := s.node.Elect(); err != nil {
		s.breakDown(err)
	}
}

// proof returns the reason why the log is known to be complete without asking others, or "".
func (s *Server) proof() string {
	if s.underRecovery() {
		return "the metadata was recovered"
	}
	if s.config.LeftOut.Has(rules.R14) {
		return "forced by a test"
	}
	led := s.node.Transport.LeaderCommit()
	if led == nil || led.Index == 0 || s.node.Raft.CommitIndex() < led.Index {
		return ""
	}
	if p, err := s.node.History.At(led.Index); err != nil || p.Term != led.Term { // the leader itself has committed nothing in its term yet
		return ""
	}
	return "this server has all entries that the leader has committed"
}

// askAll asks every server that could know more, when this server has no leader. It tells whether
// none of them does.
func (s *Server) askAll(ctx context.Context) bool {
	own, err := s.node.History.End()
	if err != nil {
		s.log.Error("cannot read the Raft log", "error", err)
		return false
	}
	if !s.node.Votes() {
		s.floor.WaitsFor("waiting to be promoted to voter by a leader")
		return false
	}
	others := s.askOthers(ctx)
	if others.leader {
		s.floor.WaitsFor("waiting for the current leader to report its commit position")
		return false
	}
	if silent := s.silent(others); silent != "" {
		s.floor.WaitsFor(silent)
		return false
	}
	if term := time.Now().Unix(); len(others.from) < s.node.Voters()-1 && others.term+sameLeap < uint64(term) {
		others.term = uint64(term)
		s.node.Transport.RaiseTerm(s.node.ID, others.term)
	}
	s.floor.Knows(others.reach, others.term)
	if !consensus.MarkOf(own).Reaches(others.reach) {
		s.floor.WaitsFor("waiting for a metadata server with a newer log to be elected")
		return false
	}
	if lack := s.floor.Lack(); lack != "" {
		s.floor.WaitsFor(lack)
		return false
	}
	return true
}

// replies sums up the replies of the other metadata servers.
type replies struct {
	from   map[string]bool // the members' numbers; for versions that do not send them, addresses
	reach  consensus.Mark  // the farthest that one of their logs reaches
	term   uint64
	leader bool // one of them knows a leader
}

func (s *Server) askOthers(ctx context.Context) replies {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a := replies{from: map[string]bool{}}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, address := range s.others() {
		asking.Go(func() {
			r, err := client.Ask(ctx, address, s.reach()...)
			if err != nil || string(r.ClusterId) != string(s.identity.ClusterID[:]) || r.Id == s.identity.Node {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			a.take(address, r, s.ClientAddr())
			for _, seen := range r.Seen {
				s.receiveClaim(seen)
			}
		})
	}
	asking.Wait()
	return a
}

// take adds a reply. A member may still take this server, which has just been restarted, for the
// leader; that does not count.
func (a *replies) take(address string, r *metapb.MembersReply, asks string) {
	if r.Id != 0 {
		address = string(serverID(r.Id))
	}
	a.from[address] = true
	a.leader = a.leader || r.Leader != "" && r.Leader != asks
	a.term = max(a.term, r.Term)
	if at := consensus.MarkOf(consensus.FromMessage(r.Last)); !a.reach.Reaches(at) {
		a.reach = at
	}
}

// silent names the chunk servers that could know more and have not reported yet, while there is
// reason to wait for them. There is none if all other metadata servers have replied.
func (s *Server) silent(a replies) string {
	others := s.node.Voters() - 1
	if others > 0 && len(a.from) >= others {
		return ""
	}
	var missing []string
	known := readChunkServers(s.config.Dir)
	for _, who := range known {
		if !s.floor.HasClaim(who) {
			missing = append(missing, who)
		}
	}
	patience := silenceTimeout
	if others == 0 || len(missing) < len(known) { // a lone server elects itself in any case, and stops leading if it hears of something that it misses
		patience = speakTimeout
	}
	if len(missing) == 0 || time.Since(s.began) >= patience {
		return ""
	}
	return fmt.Sprintf("waiting for the commit position of %s for up to %v", strings.Join(missing, ", "), patience)
}

// remember stores the committed position for the next start, and the names of the chunk servers
// that know it.
func (s *Server) remember() error {
	p, err := s.node.History.Committed()
	if err != nil {
		return err
	}
	return errors.Join(s.seen.Raise(p), s.seen.Sync(), s.writeChunkServers())
}

// writeChunkServers stores the names of the cluster's chunk servers. A name is removed only when
// the state says that its server was dropped: after a start the state lacks what the log has, and
// that is when the list is needed.
func (s *Server) writeChunkServers() error {
	stored := readChunkServers(s.config.Dir)
	live := map[string]bool{}
	for _, name := range stored {
		live[name] = true
	}
	err := s.node.Machine.View(func(v *fsm.View) error {
		for _, c := range v.Servers() {
			live[chunkServerName(c.Id)] = !c.Dropped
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
	return writeWhole(s.config.Dir, chunkServersFile, data)
}

// chunkServerName is the name of a chunk server in its claims.
func chunkServerName(id uint32) string { return fmt.Sprint("chunk server ", id) }

// readChunkServers returns the stored names, none if there is no list.
func readChunkServers(dir string) (names []string) {
	data, err := smallfile.Read(filepath.Join(dir, chunkServersFile), smallfile.DefaultLimit)
	if err != nil || json.Unmarshal(data, &names) != nil {
		return nil
	}
	return names
}
