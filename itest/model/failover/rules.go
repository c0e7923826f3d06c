package failover

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R16, R17 and R1 in docs/internals/rules.md.
const (
	None Rule = iota
	R16hold
	R16sent
	R16verify
	R16begin
	R16voters
	R16proof
	R16stopped
	R16orders
	R16stream
	R16first
	R17lifetime
	R17left
	R1node
	R1revived
	R1taken
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	R16hold:     {"R16hold", "a node serves on when its lease has run out"},
	R16sent:     {"R16sent", "a node's lease counts from when the leader's confirmation came"},
	R16verify:   {"R16verify", "a leader confirms a lease without a proof that it still leads"},
	R16begin:    {"R16begin", "a new leader takes nodes that it has not heard of for dead"},
	R16voters:   {"R16voters", "a new leader counts leases from its own last contact with the one before, not from that of its voters"},
	R16proof:    {"R16proof", "a leader that cannot prove that it leads has a node go on that was to stop"},
	R16stopped:  {"R16stopped", "a resource is moved as soon as its node was told to stop it"},
	R16orders:   {"R16orders", "a report that nothing is served counts, although the node had older orders"},
	R16stream:   {"R16stream", "a node obeys orders of streams that it has left"},
	R16first:    {"R16first", "a lease is confirmed before the node knows what it may serve"},
	R17lifetime: {"R17lifetime", "an address stays on its interface if the daemon hangs"},
	R17left:     {"R17left", "a restarted daemon says that it serves nothing, whatever addresses there are"},
	R1node:      {"R1node", "a volume's lease does not end with that of the node"},
	R1revived:   {"R1revived", "a renewal of a volume's lease counts that was sent before the node's lease lived again"},
	R1taken:     {"R1taken", "a volume's lease is renewed while another client gets it, since the node's lives again"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

// Case has bounds that are small enough to explore all states, and large enough to show the need
// for the named rules.
type Case struct {
	Name   string
	Bounds Bounds
	Needs  []Rule
}

// Cases returns all cases.
func Cases() []Case {
	return []Case{
		{"a node falls silent", Bounds{Moves: 1, Streams: 1, Hangs: 1}, []Rule{R16hold, R16sent, R16first, R17lifetime}},
		{"the leader changes", Bounds{Moves: 1, Plans: 1, Streams: 2, Elections: 1}, []Rule{R16verify, R16begin, R16voters, R16proof}},
		{"a planned move", Bounds{Moves: 1, Streams: 2, Plans: 2}, []Rule{R16stopped, R16orders, R16stream}},
		{"a daemon is restarted", Bounds{Moves: 1, Plans: 1, Streams: 2, Restarts: 1}, []Rule{R17left}},
		{"a volume", Bounds{Streams: 1, Grants: 1}, []Rule{R1node, R1revived, R1taken}},
	}
}
