package decide

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var front = netip.MustParsePrefix("10.0.0.0/24")

func ip(n int) netip.Addr { return netip.MustParseAddr(fmt.Sprint("10.0.0.", n)) }

func alive(id string) Node {
	return Node{ID: id, Name: id, Life: Alive, Networks: []netip.Prefix{front}}
}

func dead(id string) Node { return Node{ID: id, Name: id, Silent: 4 * time.Second} }

func target(name, node string) Resource {
	return Resource{Name: name, Role: "iscsi", Node: node, Addresses: []netip.Addr{ip(int(name[0]))}}
}

// moves returns the decisions in short form, and what waits.
func moves(s State) string {
	if s.MostMoves == 0 {
		s.MostMoves = 3
	}
	var out []string
	r := Decide(s)
	for _, d := range r.Decisions {
		if d.Kind == Break {
			out = append(out, d.Resource+" breaks")
			continue
		}
		out = append(out, d.Resource+">"+d.To)
	}
	for name := range r.Waiting {
		out = append(out, name+" waits")
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func TestWhatADeadNodeServedGoesToOthers(t *testing.T) {
	busy, drained, other := alive("b"), alive("c"), alive("d")
	busy.Requests, busy.Bytes, drained.Drained, other.Networks = 1000, 64<<20, true, nil
	quiet := alive("b")
	quiet.Requests = 20
	spare := alive("e")
	spare.Priority = -1
	nodes := []Node{dead("a"), busy, drained, other, spare}
	on := func(names ...string) (out []Resource) {
		for _, name := range names {
			node, _, _ := strings.Cut(name[1:], "/")
			out = append(out, target(name[:1], node))
		}
		return out
	}
	pinned := target("t", "a")
	pinned.Nodes = []string{"c", "d"}
	tired := target("t", "a")
	tired.Moves = 3
	fails := target("t", "b")
	fails.Failure = "no such volume"
	nowhere := fails
	nowhere.Unfit = []string{"e"}
	often, broken := fails, fails
	often.Unfit = []string{"a", "c", "d"}
	broken.Broken, broken.Unfit = true, []string{"c", "a", "b", "c"}
	abandoned := broken
	abandoned.Node = "a"
	for name, c := range map[string]struct {
		state State
		want  string
	}{
		"all of them":               {State{Nodes: nodes, Resources: on("ta", "ua", "vb")}, "t>b, u>b"},
		"in turn":                   {State{Nodes: []Node{dead("a"), alive("b"), alive("c")}, Resources: on("ta", "ua", "va")}, "t>b, u>c, v>b"},
		"after the last one":        {State{Nodes: []Node{dead("a"), alive("b"), alive("c")}, Resources: on("ta"), Last: "b"}, "t>c"},
		"to the spare one":          {State{Nodes: nodes, Resources: on("ta", "vb"), Mode: Spare}, "t>e"},
		"to the least loaded":       {State{Nodes: []Node{dead("a"), busy, alive("c")}, Resources: on("ta"), Mode: LeastLoaded}, "t>c"},
		"rather than the fewest":    {State{Nodes: []Node{dead("a"), busy, alive("c")}, Resources: on("ta", "uc"), Mode: LeastLoaded}, "t>c"},
		"unless all are idle":       {State{Nodes: []Node{dead("a"), quiet, alive("c")}, Resources: on("ta", "uc"), Mode: LeastLoaded}, "t>b"},
		"where they may be":         {State{Nodes: nodes, Resources: []Resource{pinned}}, "t waits"},
		"however often they moved":  {State{Nodes: nodes, Resources: []Resource{tired}}, "t>b"},
		"even if they are broken":   {State{Nodes: nodes, Resources: []Resource{abandoned}}, "t>e"},
		"what fails often":          {State{Nodes: nodes, Resources: []Resource{often}}, "t breaks"},
		"what is broken, in turn":   {State{Nodes: []Node{alive("a"), alive("b"), alive("c")}, Resources: []Resource{broken}, Last: "b"}, "t>a"},
		"unless most are cut off":   {State{Nodes: []Node{dead("a"), dead("b"), alive("c")}, Resources: on("ta")}, "t waits"},
		"and if one of two is dead": {State{Nodes: []Node{dead("a"), alive("b")}, Resources: on("ta")}, "t>b"},
		"what fails":                {State{Nodes: nodes, Resources: []Resource{fails}}, "t>e"},
		"what fails everywhere":     {State{Nodes: nodes, Resources: []Resource{nowhere}}, "t breaks"},
		"what is new":               {State{Nodes: nodes, Resources: on("t")}, "t>b"},
		"from a drained one":        {State{Nodes: nodes, Resources: on("tc")}, "t>b"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := moves(c.state); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func isolated(id string) Node {
	n := alive(id)
	n.Isolated = n.Networks
	return n
}

func changing(n Node) Node {
	n.Changing = true
	return n
}

func TestAResourceLeavesANodeThatClientsCannotReach(t *testing.T) {
	unplugged, drained := alive("a"), alive("a")
	unplugged.Networks, drained.Drained = nil, true
	crashed := alive("b")
	crashed.Silent = 2 * time.Second
	for name, c := range map[string]struct {
		nodes []Node
		moves int
		want  string
	}{
		"nobody answers it":                {[]Node{isolated("a"), alive("b")}, 0, "t>b"},
		"its cable is pulled":              {[]Node{unplugged, alive("b")}, 0, "t>b"},
		"for a node that is answered":      {[]Node{isolated("a"), isolated("b"), alive("c")}, 0, "t>c"},
		"not if the network is down":       {[]Node{isolated("a"), isolated("b")}, 3, "t waits"},
		"not before others could say so":   {[]Node{changing(isolated("a")), alive("b")}, 0, ""},
		"not while the network comes back": {[]Node{isolated("a"), changing(alive("b"))}, 0, "t waits"},
		"not for a peer that has crashed":  {[]Node{isolated("a"), crashed}, 0, "t waits"},
		"however often it has moved":       {[]Node{isolated("a"), alive("b")}, 3, "t>b"},
		"none is drained to such a node":   {[]Node{drained, isolated("b")}, 0, "t waits"},
		"a dead node's goes to any":        {[]Node{dead("a"), isolated("b")}, 0, "t>b"},
		"but rather to one that is heard":  {[]Node{dead("a"), isolated("b"), alive("c")}, 0, "t>c"},
	} {
		r := target("t", "a")
		r.Moves = c.moves
		if got := moves(State{Nodes: c.nodes, Resources: []Resource{r}}); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestWhatADeadNodeServedIsTriedWhereItHasFailed(t *testing.T) {
	r := target("t", "a")
	r.Unfit = []string{"b"}
	if got := moves(State{Nodes: []Node{dead("a"), alive("b")}, Resources: []Resource{r}}); got != "t>b" {
		t.Error(got)
	}
}

func TestNodesThatStaySilentAreNotWaitedForLong(t *testing.T) {
	a, b := dead("a"), dead("b")
	a.Silent, b.Silent = patience, patience
	if got := moves(State{Nodes: []Node{a, b, alive("c")}, Resources: []Resource{target("t", "a")}}); got != "t>c" {
		t.Error(got)
	}
}

func TestANewLeaderDoesNotTakeItselfForCutOff(t *testing.T) {
	if r := Decide(State{Nodes: []Node{{ID: "a", Life: Perhaps}, {ID: "b", Life: Perhaps}}}); r.Waits != "" {
		t.Error(r.Waits)
	}
}

func TestAHostKeepsItsOwnAddress(t *testing.T) {
	a := dead("a")
	a.Own = []netip.Addr{ip('t')}
	r := Decide(State{Nodes: []Node{a, alive("b")}, Resources: []Resource{target("t", "a")}, MostMoves: 3})
	if len(r.Decisions) > 0 || !strings.Contains(r.Waiting["t"], "a fixed address of host a") {
		t.Errorf("%+v", r)
	}
}

func drawNode(id string) *rapid.Generator[Node] {
	return rapid.Custom(func(t *rapid.T) Node {
		n := alive(id)
		n.Life = rapid.SampledFrom([]Life{Dead, Perhaps, Alive, Alive}).Draw(t, "life")
		n.Silent = time.Duration(rapid.IntRange(0, 30).Draw(t, "silent")) * time.Second
		n.Drained = rapid.IntRange(0, 4).Draw(t, "drained") == 0
		n.Priority = rapid.Int32Range(-1, 1).Draw(t, "priority")
		n.Requests, n.Bytes = rapid.Uint64Range(0, 2000).Draw(t, "requests"), rapid.Uint64Range(0, 64<<20).Draw(t, "bytes")
		if rapid.Bool().Draw(t, "cut") {
			n.Networks = nil
		}
		if rapid.IntRange(0, 3).Draw(t, "isolated") == 0 {
			n.Isolated = n.Networks
		}
		return n
	})
}

func drawState(t *rapid.T) (s State) {
	ids := []string{"a", "b", "c", "d"}
	for _, id := range ids {
		s.Nodes = append(s.Nodes, drawNode(id).Draw(t, id))
	}
	for i := range rapid.IntRange(0, 6).Draw(t, "resources") {
		r := target(string(rune('p'+i)), rapid.SampledFrom(append(ids, "", "gone")).Draw(t, "node"))
		r.Nodes = rapid.SliceOfN(rapid.SampledFrom(ids), 0, 2).Draw(t, "may")
		r.Unfit = rapid.SliceOfN(rapid.SampledFrom(ids), 0, 2).Draw(t, "unfit")
		r.Broken, r.Moves = rapid.IntRange(0, 5).Draw(t, "broken") == 0, rapid.IntRange(0, 3).Draw(t, "moves")
		r.Failure = rapid.SampledFrom([]string{"", "", "x"}).Draw(t, "failure")
		s.Resources = append(s.Resources, r)
	}
	s.Mode, s.MostMoves = rapid.SampledFrom(Modes()).Draw(t, "mode"), 3
	s.Last = rapid.SampledFrom(ids).Draw(t, "last")
	return s
}

// wrong says what is wrong with a decision.
func wrong(s State, d Decision) string {
	node := func(id string) Node {
		return s.Nodes[slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == id })]
	}
	r := s.Resources[slices.IndexFunc(s.Resources, func(r Resource) bool { return r.Name == d.Resource })]
	if r.Broken && d.Kind == Break || d.From != r.Node {
		return "it is broken already, or elsewhere"
	}
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == r.Node }); i >= 0 && r.Failure == "" && !s.Nodes[i].Drained && s.Nodes[i].Life != Dead &&
		len(s.Nodes[i].Networks) > len(s.Nodes[i].Isolated) {
		return "it works where it is"
	}
	if d.Kind == Break {
		return ""
	}
	to := node(d.To)
	if to.Life != Alive || to.Drained || len(to.Networks) == 0 || len(r.Nodes) > 0 && !slices.Contains(r.Nodes, d.To) || d.To == r.Node {
		return "it cannot work there"
	}
	if slices.Contains(r.Unfit, d.To) && !r.Broken && newDecider(s).isReachable(&r) {
		return "it has failed there"
	}
	if d.Kind == Isolated && len(to.Isolated) > 0 {
		return "it is no better off there"
	}
	return ""
}

func TestOnlyWhatHasToMoveDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := drawState(t)
		r := Decide(s)
		seen := map[string]bool{}
		for _, d := range r.Decisions {
			if why := wrong(s, d); why != "" || seen[d.Resource] || r.Waiting[d.Resource] != "" {
				t.Fatalf("%+v: %s", d, why)
			}
			seen[d.Resource] = true
		}
		slices.Reverse(s.Nodes)
		slices.Reverse(s.Resources)
		if again := Decide(s); !slices.Equal(again.Decisions, r.Decisions) {
			t.Fatalf("the order of nodes matters: %+v, %+v", r.Decisions, again.Decisions)
		}
	})
}

// A second look, after what was decided has been done, finds nothing to do: nothing goes to and
// fro.
func TestDecisionsSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := drawState(t)
		for _, d := range Decide(s).Decisions {
			i := slices.IndexFunc(s.Resources, func(r Resource) bool { return r.Name == d.Resource })
			s.Resources[i].Node, s.Resources[i].Failure = d.To, ""
			s.Resources[i].Stopped = d.Kind == Break // it pauses
		}
		if again := Decide(s).Decisions; len(again) > 0 {
			t.Fatalf("%+v", again)
		}
	})
}

// In the mode LeastLoaded, no node gets a resource while another that could have it has so much
// less to do that it would have less even with it.
func TestTheLeastLoadedGetIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := State{Mode: LeastLoaded, MostMoves: 3}
		for _, id := range []string{"a", "b", "c", "d"} {
			n := drawNode(id).Draw(t, id)
			n.Life, n.Drained, n.Priority, n.Networks, n.Isolated = Alive, false, 0, []netip.Prefix{front}, nil
			s.Nodes = append(s.Nodes, n)
		}
		s.Nodes[0].Drained = true
		for i := range rapid.IntRange(1, 12).Draw(t, "resources") {
			s.Resources = append(s.Resources, target(string(rune('p'+i)), rapid.SampledFrom([]string{"a", "a", "b", "c", "d"}).Draw(t, "node")))
		}
		got := map[string]bool{}
		for _, m := range Decide(s).Decisions {
			got[m.To] = true
			s.Resources[slices.IndexFunc(s.Resources, func(r Resource) bool { return r.Name == m.Resource })].Node = m.To
		}
		after := newDecider(s)
		for id := range got {
			for _, other := range s.Nodes[1:] {
				if before := after.load(after.node(id)) - 1/float64(len(s.Resources)); before > after.load(&other)+1e-9 {
					t.Fatalf("%s had %.3f to do and got something, %s has %.3f now", id, before, other.ID, after.load(&other))
				}
			}
		}
	})
}

func TestSecretsGoOnlyToApprovedNodes(t *testing.T) {
	guest, secret := alive("b"), target("s", "a")
	guest.Unapproved, secret.HasSecrets = true, true
	if got := moves(State{Nodes: []Node{dead("a"), guest}, Resources: []Resource{secret, target("t", "a")}}); got != "s waits, t>b" {
		t.Error(got)
	}
}

func TestNothingFailsOverDuringAShutdown(t *testing.T) {
	failing := target("u", "b")
	failing.Failure = "its volume cannot be opened"
	s := State{Nodes: []Node{dead("a"), alive("b"), alive("c")}, Resources: []Resource{target("t", "a"), failing}, MostMoves: 3}
	if r := Decide(s); len(r.Decisions) != 2 {
		t.Fatalf("without a shutdown: %v", r)
	}
	s.ShutDown = true
	if r := Decide(s); len(r.Decisions) != 0 || len(r.Waiting) != 2 {
		t.Errorf("got %v", r)
	}
}

func TestATargetThatSpansHostsNeedsOneWorkingPortal(t *testing.T) {
	unplugged := netip.MustParseAddr("10.9.0.1")
	for _, c := range []struct {
		owner Node
		own   []netip.Addr
		want  string
	}{
		{alive("a"), []netip.Addr{unplugged, ip(1)}, ""},
		{alive("a"), []netip.Addr{unplugged}, "t>d"},
		{dead("a"), []netip.Addr{ip(1)}, "t>d"},
	} {
		r := Resource{Name: "t", Node: "a", Fixed: map[string][]netip.Addr{"a": c.own, "c": {unplugged.Next()}, "d": {ip(4)}}}
		if got := moves(State{Nodes: []Node{c.owner, alive("b"), alive("c"), alive("d")}, Resources: []Resource{r}}); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestStalledIOMovesOnlyToANodeThatReachesMoreChunkServers(t *testing.T) {
	for name, c := range map[string]struct {
		probes  string // of nodes a, b and c, for servers x, y and z
		awaited string
		stalled bool
		moves   int
		want    string
	}{
		"the owner is cut off":   {"--- ??? +++", "", true, 0, "t>c"},
		"from one server":        {"-++ -++ +++", "x", true, 0, "t>c"},
		"that is not awaited":    {"-++ +++ +++", "y", true, 0, ""},
		"with its own server":    {"+-- ??? -++", "yz", true, 0, "t>c"},
		"one node is best":       {"--- ++- +++", "x", true, 0, "t>c"},
		"each misses another":    {"-++ +-+ ++-", "x", true, 0, ""},
		"its I/O works":          {"--- +++ +++", "", false, 0, ""},
		"all are cut off":        {"--- --- ---", "x", true, 0, ""},
		"none is cut off":        {"+++ +++ +++", "x", true, 0, ""},
		"the owner cannot tell":  {"??? +++ +++", "x", true, 0, ""},
		"the others cannot tell": {"-++ ??? ++?", "x", true, 0, ""},
		"it has moved too often": {"--- +++ +++", "x", true, 3, ""},
	} {
		nodes, r := []Node{alive("a"), alive("b"), alive("c")}, target("t", "a")
		for i, results := range strings.Fields(c.probes) {
			servers := map[rune][]string{}
			for j, result := range results {
				servers[result] = append(servers[result], "xyz"[j:j+1])
			}
			nodes[i].Reached, nodes[i].Missed = servers['+'], servers['-']
		}
		r.Awaited, r.Stalled, r.Moves = strings.Split(c.awaited, ""), c.stalled, c.moves
		if got := moves(State{Nodes: nodes, Resources: []Resource{r}, Probed: 3}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestALimitOnMovesOnlyDelaysThem(t *testing.T) {
	cutOff, connected := alive("a"), alive("b")
	cutOff.Missed, connected.Reached = []string{"x"}, []string{"x"}
	r := target("t", "a")
	r.Stalled, r.Moves = true, 3
	for stayed, want := range map[time.Duration]string{movePause - time.Second: "", movePause: "t>b"} {
		r.Stayed = stayed
		if got := moves(State{Nodes: []Node{cutOff, connected}, Resources: []Resource{r}, Probed: 1}); got != want {
			t.Errorf("after %v: got %q, want %q", stayed, got, want)
		}
	}
}

func TestSomeNetworksAreBetterThanNone(t *testing.T) {
	networks := map[rune]netip.Prefix{'1': front, '2': netip.MustParsePrefix("10.0.2.0/24")}
	for name, c := range map[string]struct {
		links  string // of nodes a, b and c
		change func(nodes []Node, r *Resource)
		want   string
	}{
		"its node dies beside a dead switch":  {"1 1 1", func(n []Node, _ *Resource) { n[0].Life = Dead }, "t>b"},
		"a node with both is preferred":       {"1 1 12", func(n []Node, _ *Resource) { n[0].Life = Dead }, "t>c"},
		"its node loses the last":             {"- - 2", nil, "t>c"},
		"its node loses one":                  {"1 1 12", nil, "t>c"},
		"others are equally impaired":         {"1 2 1", nil, "t waits"},
		"it has failed on the better node":    {"1 1 12", func(_ []Node, r *Resource) { r.Unfit = []string{"c"} }, "t waits"},
		"that node misses chunk servers":      {"1 1 12", func(n []Node, _ *Resource) { n[2].Missed = []string{"x"} }, "t waits"},
		"a link keeps flapping":               {"1 1 12", func(_ []Node, r *Resource) { r.Moves = 3 }, "t waits"},
		"it fails beside a dead switch":       {"1 1 1", func(_ []Node, r *Resource) { r.Failure = "x" }, "t>b"},
		"it fails on the only node with both": {"12 - 1", func(_ []Node, r *Resource) { r.Failure = "x" }, "t>c"},
		"a drain beside a dead switch":        {"1 2 1", func(n []Node, _ *Resource) { n[0].Drained = true }, "t>c"},
		"a drain would lose a network":        {"12 1 2", func(n []Node, _ *Resource) { n[0].Drained = true }, "t waits"},
		"it stalls beside a dead switch": {"1 1 1", func(n []Node, r *Resource) {
			n[0].Missed, n[2].Reached, r.Stalled = []string{"x"}, []string{"x"}, true
		}, "t>c"},
	} {
		nodes, r := []Node{alive("a"), alive("b"), alive("c")}, target("t", "a")
		r.Addresses = append(r.Addresses, netip.MustParseAddr("10.0.2.1"))
		for i, links := range strings.Fields(c.links) {
			nodes[i].Networks = nil
			for _, link := range strings.Trim(links, "-") {
				nodes[i].Networks = append(nodes[i].Networks, networks[link])
			}
		}
		if c.change != nil {
			c.change(nodes, &r)
		}
		if got := moves(State{Nodes: nodes, Resources: []Resource{r}, Probed: 1}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
