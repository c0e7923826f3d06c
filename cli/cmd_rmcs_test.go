package cli

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

const (
	check   = metapb.RemoveServersRequest_CHECK
	release = metapb.RemoveServersRequest_RELEASE
	cancel  = metapb.RemoveServersRequest_CANCEL
	force   = metapb.RemoveServersRequest_FORCE
)

func serverSession(t *testing.T) *session {
	s := newSession(t)
	s.meta.servers = []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE}, {Id: 1026, State: metapb.Server_OFFLINE}}
	return s
}

func TestServersAreReleasedWaitedForAndCancelled(t *testing.T) {
	for line, want := range map[string]struct {
		out  string
		code int
		asks []metapb.RemoveServersRequest_Action
	}{
		"rm-cs 1025":                    {"chunk server 1025 is releasing: 40 chunks to be moved", exitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs --wait 1025 1026":        {"chunk server 1026 is dropped; its folder can be removed", exitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs --cancel 1025":           {"chunk server 1025 stays", exitOK, []metapb.RemoveServersRequest_Action{cancel}},
		"rm-cs -f -y 1026":              {"chunk server 1026 is dropped", exitOK, []metapb.RemoveServersRequest_Action{check, force}},
		"rm-cs -f 1025":                 {"chunk server 1025 is releasing", exitOK, []metapb.RemoveServersRequest_Action{check, force}},
		"rm-cs --json 1025":             {`"lost": 1`, exitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs 7":                       {"no such chunk server: stat shows them", exitNotFound, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs":                         {"ID is missing", exitUsage, nil},
		"rm-cs x":                       {"not the id of a chunk server", exitUsage, nil},
		"rm-cs --cancel -f 1025":        {"--cancel goes with neither", exitUsage, nil},
		"make-cs -r d -t 4":             {"tier=4: must be 0 to 3", exitUsage, nil},
		"make-cs -r d --location 1.2":   {"it is ROOM.ROW.RACK", exitUsage, nil},
		"create v -s 1G --tier 9":       {"tier=9", exitUsage, nil},
		"set-attr / failure-domain=hut": {"must be one of disk, host, rack, row, room", exitUsage, nil},
	} {
		s := serverSession(t)
		r := s.run("", append([]string{"-c", "pcs1"}, strings.Fields(line)...)...)
		if r.code != want.code || !strings.Contains(r.out+r.err, want.out) || !slices.Equal(s.meta.removed, want.asks) {
			t.Errorf("%s: exit %d, asked for %v, printed %s%s", line, r.code, s.meta.removed, r.out, r.err)
		}
	}
}

func TestADeadServerIsDroppedOnlyWhenConfirmed(t *testing.T) {
	for answer, want := range map[string]int{"y\n": exitOK, "n\n": exitRefused, "": exitRefused} {
		s := serverSession(t)
		s.tty = true
		r := s.run(answer, "rm-cs", "-f", "1026")
		if r.code != want || !strings.Contains(r.err, "39 would have too few copies, and 1 none at all: LOST") {
			t.Errorf("answer %q: exit %d, %s", answer, r.code, r.err)
		}
		if dropped := slices.Contains(s.meta.removed, force); dropped != (want == exitOK) {
			t.Errorf("answer %q: dropped %v", answer, dropped)
		}
	}
	s := serverSession(t)
	if r := s.run("", "rm-cs", "-f", "1026"); r.code != exitRefused || slices.Contains(s.meta.removed, force) {
		t.Errorf("without a terminal: exit %d, %s", r.code, r.err)
	}
}

// No chunk has to be moved from an empty server, so it would be gone before anybody could cancel.
func TestAnEmptyServerIsReleasedOnlyWhenConfirmed(t *testing.T) {
	for _, c := range []struct {
		empty, tty bool
		answer     string
		line       string
		code       int
	}{
		{true, true, "n\n", "rm-cs 1025", exitRefused},
		{true, true, "y\n", "rm-cs 1025", exitOK},
		{true, true, "", "rm-cs -y 1025", exitOK},
		{true, false, "", "rm-cs 1025", exitOK}, // scripts name the server
		{false, true, "", "rm-cs 1025", exitOK}, // --cancel ends it
	} {
		s := serverSession(t)
		s.meta.empty, s.tty = c.empty, c.tty
		r := s.run(c.answer, strings.Fields(c.line)...)
		if r.code != c.code || slices.Contains(s.meta.removed, release) != (c.code == exitOK) {
			t.Errorf("%+v: exit %d, asked for %v, %s", c, r.code, s.meta.removed, r.err)
		}
	}
}

// An administrator who reads LOST would not drop the dead disk, and would wait for copies that are
// never made.
func TestNothingIsCalledLostThatIsNot(t *testing.T) {
	would := &metapb.RemoveServersReply{Servers: []*metapb.Removal{{Id: 1026, Replicas: 40, Degraded: 40, State: metapb.Server_OFFLINE}}}
	if question, _ := dropQuestion(would, map[uint32]uint64{}); strings.Contains(question, "LOST") || !strings.Contains(question, "and 0 none at all.") {
		t.Error(question)
	}
	would.Servers[0].Lost = 1
	if question, _ := dropQuestion(would, map[uint32]uint64{}); !strings.Contains(question, "and 1 none at all: LOST.") {
		t.Error(question)
	}
}

func TestAServerThatGoesDownDuringTheQuestionIsAskedAbout(t *testing.T) {
	s := serverSession(t)
	s.tty = true
	s.meta.checked = func() { s.meta.servers[0].State = metapb.Server_INACTIVE }
	r := s.run("y\n", "rm-cs", "-f", "1025", "1026")
	if r.code != exitRefused || !strings.Contains(r.err, "Chunk server 1025 is inactive") || slices.Contains(s.meta.removed, force) {
		t.Errorf("exit %d, asked for %v, %s", r.code, s.meta.removed, r.err)
	}
}

// The release may wait for one of these servers, even for the released one itself.
func TestWhoWaitsForARemovalSeesWhichServersAreNotUp(t *testing.T) {
	reply := &metapb.StatusReply{Servers: []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE, Releasing: true, Members: 40}, {Id: 1026, State: metapb.Server_ACTIVE},
		{Id: 1027, State: metapb.Server_OFFLINE}, {Id: 1028, State: metapb.Server_DROPPED}, {Id: 1029, State: metapb.Server_INACTIVE, Releasing: true, Members: 2}}}
	left, line, err := removalState(reply, []uint32{1025, 1029})
	if want := "2 chunk servers releasing, 42 chunks left; not up: 1027, 1029"; left != 2 || line != want || err != nil {
		t.Errorf("%d, %q, %v, want %q", left, line, err, want)
	}
}

func TestParametersAreSetAndShown(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "set-config", "mds.alloc.fill_margin=2"); r.code != exitOK || !strings.Contains(r.out, "mds.alloc.fill_margin 2") || strings.Contains(r.out, "offline") {
		t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
	}
	if r := s.run("", "get-config", "--json"); r.code != exitOK || !strings.Contains(r.out, `"mds.wd.offline_tout": "5min"`) {
		t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
	}
	if r := s.run("", "set-config", "mds.wd.offline_tout=1s"); r.code != exitOK || !strings.Contains(r.err, "warning: mds.wd.offline_tout=1s: it has no effect") {
		t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
	}
	for _, wrong := range []string{"set-config", "set-config x", "set-config x=1"} {
		if r := s.run("", strings.Fields(wrong)...); r.code != exitUsage {
			t.Errorf("%s: exit %d, want %d: %s", wrong, r.code, exitUsage, r.err)
		}
	}
}

func TestARemovalThatIsRefusedSaysWhy(t *testing.T) {
	s := serverSession(t)
	s.meta.err = status.Error(codes.FailedPrecondition, "what would be left of the cluster cannot hold everything: /v wants 3 replicas")
	if r := s.run("", "rm-cs", "1025"); r.code != exitRefused || !strings.Contains(r.err, "/v wants 3 replicas") {
		t.Errorf("exit %d, %s", r.code, r.err)
	}
}

// If the metadata servers are on other machines, these have to reach the chunk server too.
func TestAChunkServerListensWhereItReachesTheMetadataServersFrom(t *testing.T) {
	var secure, insecure app
	insecure.insecure = true
	if at, err := secure.addressTowards([]string{"127.0.0.1:2510", "[::1]:2510"}); at != "" || err != nil {
		t.Errorf("beside them: %q, %v", at, err)
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(a net.Addr) bool { return a.(*net.IPNet).IP.IsGlobalUnicast() })
	if i < 0 {
		t.Skip("this machine has loopback alone")
	}
	own := all[i].(*net.IPNet).IP.String()
	mds := []string{"127.0.0.1:2510", net.JoinHostPort(own, "2510")}
	if at, err := insecure.addressTowards(mds); at != net.JoinHostPort(own, "0") || err != nil {
		t.Errorf("towards %s: %q, %v", own, at, err)
	}
	if at, err := secure.addressTowards(mds); exitCode(err) != exitUsage || !strings.Contains(err.Error(), "--insecure-network") {
		t.Errorf("towards %s without --insecure-network: %q, %v", own, at, err)
	}
	const refusal = "this machine has not joined"
	secure.closed = func() (bool, error) { return false, errors.New(refusal) }
	if at, err := secure.addressTowards(mds); err == nil || err.Error() != refusal {
		t.Errorf("towards a cluster that refuses the machine: %q, %v", at, err)
	}
}
