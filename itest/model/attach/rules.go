package attach

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R19 and R20 in docs/internals/rules.md.
const (
	None Rule = iota
	R19admit
	R19since
	R19revoke
	R19fence
	R19confirm
	R19drain
	R20session
	R20drain
	R20close
	R20abandon
	R20replace
	R20doubt
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	R19admit:   {"R19admit", "a detached host can open the volume again"},
	R19since:   {"R19since", "attaching a host again revives the requests from before its detachment"},
	R19revoke:  {"R19revoke", "a holder keeps its lease when its host is detached"},
	R19fence:   {"R19fence", "a detachment ends before the chunk servers are fenced"},
	R19confirm: {"R19confirm", "a detachment ends before the holder has learned of it"},
	R19drain:   {"R19drain", "a holder confirms a detachment while the host's writes are in flight"},
	R20session: {"R20session", "a holder keeps reading from a session that was replaced"},
	R20drain:   {"R20drain", "a new session starts while writes of the old one are in flight"},
	R20close:   {"R20close", "a holder closes the volume while forwarded writes are in flight"},
	R20abandon: {"R20abandon", "a front end forwards a write although its client has closed the connection"},
	R20replace: {"R20replace", "a connection is replaced only at the front end that the client names it to"},
	R20doubt:   {"R20doubt", "a front end that was cut off trusts its clients to be still waiting"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

// Search explores both models without a rule, until one has a violation.
func Search(without Rule, o search.Options) search.Result {
	if r := search.Run(&Failover{Without: without}, o); r.Violation != "" || !r.Complete {
		return r
	}
	return search.Run(&Model{Without: without}, o)
}
