// Model explores every interleaving of the steps that keep data safe (docs/internals/rules.md),
// within bounds. If one leads to a violation, it prints a shortest such sequence. With a rule left
// out there must be one. docs/internals/model.md says how to use it.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"

	"pstorage/itest/model/attach"
	"pstorage/itest/model/capture"
	"pstorage/itest/model/copies"
	"pstorage/itest/model/create"
	"pstorage/itest/model/entry"
	"pstorage/itest/model/failover"
	"pstorage/itest/model/former"
	"pstorage/itest/model/identity"
	"pstorage/itest/model/length"
	"pstorage/itest/model/lun"
	"pstorage/itest/model/members"
	"pstorage/itest/model/merge"
	"pstorage/itest/model/mirror"
	"pstorage/itest/model/overtake"
	"pstorage/itest/model/packs"
	"pstorage/itest/model/prune"
	"pstorage/itest/model/replication"
	"pstorage/itest/model/resume"
	"pstorage/itest/model/review"
	"pstorage/itest/model/scrub"
	"pstorage/itest/model/search"
	"pstorage/itest/model/shards"
	"pstorage/itest/model/standby"
	"pstorage/itest/model/trim"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// model is one that can be explored in place of replication.
type model struct {
	flag, usage string
	explore     explorer
}

// explorer explores a model if it is selected, or has the rule to leave out.
type explorer func(without string, selected bool) (code int, ran bool)

func with[R ~uint8](ruleOf func(string) (R, error), explore func(R) int) explorer {
	return func(without string, selected bool) (int, bool) {
		if rule, err := ruleOf(without); err == nil && (selected || rule != 0) {
			return explore(rule), true
		}
		return 0, false
	}
}

func otherModels(out io.Writer, o *search.Options) []model {
	return []model{
		{"members", "explore metadata servers of which one was restored from an older copy, in bounds of their own; rules R14",
			with(members.RuleOf, func(rule members.Rule) int { return runMembers(out, rule, *o) })},
		{"length", "explore the length of a file after crashes; rules R15",
			with(length.RuleOf, func(rule length.Rule) int { return tell(out, rule, search.Run(&length.Model{Without: rule}, *o)) })},
		{"capture", "explore the capture of a directory; rules R11view, R11epoch and R11term",
			with(capture.RuleOf, func(rule capture.Rule) int { return tell(out, rule, search.Run(&capture.Model{Without: rule}, *o)) })},
		{"merge", "explore files that keep the number of a merged layer; rules R11belong and R11durable",
			with(merge.RuleOf, func(rule merge.Rule) int { return tell(out, rule, search.Run(&merge.Model{Without: rule}, *o)) })},
		{"review", "explore deletions between mds-recover and its acceptance; rule R13hold",
			with(review.RuleOf, func(rule review.Rule) int { return tell(out, rule, search.Run(&review.Model{Without: rule}, *o)) })},
		{"resume", "explore clients that go on after a lost lease; rules R18",
			with(resume.RuleOf, func(rule resume.Rule) int { return tell(out, rule, search.Run(&resume.Model{Without: rule}, *o)) })},
		{"lun", "explore a mount and an iSCSI target that use the same file; rules LUN",
			with(lun.RuleOf, func(rule lun.Rule) int { return tell(out, rule, search.Run(&lun.Model{Without: rule}, *o)) })},
		{"outdated", "explore a chunk of which only a dropped replica is left; rules Former",
			with(former.RuleOf, func(rule former.Rule) int { return tell(out, rule, search.Run(&former.Model{Without: rule}, *o)) })},
		{"standby", "explore a target with paths through two hosts; rules ALUA",
			with(standby.RuleOf, func(rule standby.Rule) int { return tell(out, rule, search.Run(&standby.Model{Without: rule}, *o)) })},
		{"overtake", "explore an NVMe host that retries a write on another path; rules NVMe",
			with(overtake.RuleOf, func(rule overtake.Rule) int { return tell(out, rule, search.Run(&overtake.Model{Without: rule}, *o)) })},
		{"identity", "explore replicas whose values have equal checksums; rules R23",
			with(identity.RuleOf, func(rule identity.Rule) int { return tell(out, rule, search.Run(&identity.Model{Without: rule}, *o)) })},
		{"scrub", "explore a block whose replicas have diverged; rules R22",
			with(scrub.RuleOf, func(rule scrub.Rule) int { return tell(out, rule, search.Run(&scrub.Model{Without: rule}, *o)) })},
		{"attach", "explore a host that forwards its writes and is detached; rules R19 and R20",
			with(attach.RuleOf, func(rule attach.Rule) int { return tell(out, rule, attach.Search(rule, *o)) })},
		{"copies", "explore a snapshot that is replaced by its copy; rules Copy",
			with(copies.RuleOf, func(rule copies.Rule) int { return tell(out, rule, copies.Search(rule, *o)) })},
		{"prune", "explore backups that run during two prunes; rules Prune",
			with(prune.RuleOf, func(rule prune.Rule) int { return tell(out, rule, search.Run(&prune.Model{Without: rule}, *o)) })},
		{"trim", "explore writes to a discarded block of a clone; rules Trim",
			with(trim.RuleOf, func(rule trim.Rule) int { return tell(out, rule, search.Run(&trim.Model{Without: rule}, *o)) })},
		{"create", "explore writes to a new chunk file that is not durable yet; rules Create",
			with(create.RuleOf, func(rule create.Rule) int { return tell(out, rule, search.Run(&create.Model{Without: rule}, *o)) })},
		{"entry", "explore a replica that enters the activity log through the journal; rules Entry",
			with(entry.RuleOf, func(rule entry.Rule) int { return tell(out, rule, search.Run(&entry.Model{Without: rule}, *o)) })},
		{"packs", "explore a chunk that is packed and unpacked, in bounds of its own; rules Pack and Fill",
			with(packs.RuleOf, func(rule packs.Rule) int { return runPacks(out, rule, *o) })},
		{"shards", "explore the shards of a pack while they are moved and rebuilt; rules Shard",
			with(shards.RuleOf, func(rule shards.Rule) int { return tell(out, rule, search.Run(&shards.Model{Without: rule}, *o)) })},
		{"mirror", "explore two sites that fail a mirror over; rules R21",
			with(mirror.RuleOf, func(rule mirror.Rule) int {
				return tell(out, rule, search.Run(&mirror.Model{Writes: 2, Without: rule}, *o))
			})},
		{"failover", "explore nodes that serve a resource in turn, in bounds of their own; rules R16 and R17",
			with(failover.RuleOf, func(rule failover.Rule) int { return runFailover(out, rule, *o) })},
	}
}

// run returns 0 if there is no violation, 1 if there is one, and 2 for invalid arguments.
func run(args []string, out, errors io.Writer) int {
	var m replication.Model
	var o search.Options
	flags := flag.NewFlagSet("model", flag.ContinueOnError)
	flags.SetOutput(errors)
	without := flags.String("break", "none", "rule to leave out; list shows all")
	flags.IntVar(&o.MaxStates, "states", 0, "give up after so many (0: never)")
	all, selected := otherModels(out, &o), map[string]*bool{}
	for _, other := range all {
		selected[other.flag] = flags.Bool(other.flag, false, other.usage)
	}
	large := flags.Bool("larger", false, "explore larger bounds, one set after the other, with all rules")
	bounds(flags, &m.Bounds)
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if *without == "list" {
		listRules(out)
		return 0
	}
	o.Progress = func(p search.Progress) {
		fmt.Fprintf(errors, "%d steps deep, %d states, %d of them to be looked at\n", p.Depth, p.States, p.Waiting)
	}
	if *large {
		return runLarger(out, o)
	}
	for _, other := range all {
		if code, ran := other.explore(*without, *selected[other.flag]); ran {
			return code
		}
	}
	var err error
	if m.Without, err = replication.RuleOf(*without); err != nil {
		fmt.Fprintln(errors, err)
		return 2
	}
	return tell(out, m.Without, search.Run(&m, o))
}

// runMembers explores metadata servers of which one forgets, within the bounds of each case. It
// ends with the first violation.
func runMembers(out io.Writer, without members.Rule, o search.Options) int {
	for _, c := range members.Cases() {
		fmt.Fprintf(out, "%s: %+v\n", c.Name, c.Bounds)
		if code := tell(out, without, search.Run(&members.Model{Bounds: c.Bounds, Without: without}, o)); code != 0 {
			return code
		}
	}
	return 0
}

// runFailover explores nodes of which one takes over from the other, in the same way.
func runFailover(out io.Writer, without failover.Rule, o search.Options) int {
	for _, c := range failover.Cases() {
		fmt.Fprintf(out, "%s: %+v\n", c.Name, c.Bounds)
		if code := tell(out, without, search.Run(&failover.Model{Bounds: c.Bounds, Without: without}, o)); code != 0 {
			return code
		}
	}
	return 0
}

// runPacks explores a chunk that is packed, in the same way.
func runPacks(out io.Writer, without packs.Rule, o search.Options) int {
	for _, c := range packs.Cases() {
		fmt.Fprintf(out, "%s: %+v\n", c.Name, c.Bounds)
		if code := tell(out, without, search.Run(&packs.Model{Bounds: c.Bounds, Without: without}, o)); code != 0 {
			return code
		}
	}
	return 0
}

// rule is a rule that can be left out. The zero value is none.
type rule interface {
	~uint8
	Without() string
}

func listRules(out io.Writer) {
	list(out, replication.Rules())
	list(out, members.Rules())
	list(out, length.Rules())
	list(out, failover.Rules())
	list(out, capture.Rules())
	list(out, merge.Rules())
	list(out, review.Rules())
	list(out, resume.Rules())
	list(out, lun.Rules())
	list(out, former.Rules())
	list(out, standby.Rules())
	list(out, overtake.Rules())
	list(out, identity.Rules())
	list(out, scrub.Rules())
	list(out, attach.Rules())
	list(out, copies.Rules())
	list(out, prune.Rules())
	list(out, trim.Rules())
	list(out, create.Rules())
	list(out, entry.Rules())
	list(out, packs.Rules())
	list(out, shards.Rules())
	list(out, mirror.Rules())
}

func list[R rule](out io.Writer, rules []R) {
	for _, r := range rules {
		fmt.Fprintf(out, "%-12v %s\n", r, r.Without())
	}
}

func bounds(flags *flag.FlagSet, b *replication.Bounds) {
	for _, f := range []struct {
		value *int
		name  string
		usual int
		what  string
	}{
		{&b.Holders, "holders", 2, "servers in sync at the start, of three"},
		{&b.Former, "former", 0, "servers dropped before the start, with a write that nobody acknowledged"},
		{&b.Writes, "writes", 2, "writes issued"},
		{&b.Leases, "leases", 1, "leases granted"},
		{&b.Crashes, "crashes", 1, "crashes of chunk servers' processes"},
		{&b.Power, "power", 1, "crashes of their operating systems"},
		{&b.Rebuilds, "rebuilds", 0, "rebuilds begun"},
		{&b.Rots, "rots", 0, "blocks damaged on a disk"},
		{&b.GiveUps, "giveups", 0, "damaged blocks of the only replica in sync taken from former ones, or given up; not with -journal"},
		{&b.Sweeps, "sweeps", 0, "replicas removed"},
		{&b.Failures, "failures", 0, "syncs that fail"},
		{&b.Takeovers, "takeovers", 0, "takeovers by recovery"},
		{&b.Restores, "restores", 0, "restorations of the metadata from a copy of the start"},
		{&b.Drops, "drops", -1, "replicas dropped by holders; -1: as many as they like"},
	} {
		flags.IntVar(f.value, f.name, f.usual, f.what)
	}
	flags.BoolVar(&b.Snapshots, "snapshots", false, "a snapshot may be taken")
	flags.BoolVar(&b.Torn, "torn", false, "a process may die in the middle of a write")
	flags.BoolVar(&b.Journal, "journal", false, "the chunk servers have journals")
	flags.BoolVar(&b.Bypass, "bypass", false, "writes may bypass the journals; requires -journal")
	flags.BoolVar(&b.Skips, "skips", false, "a flush may skip servers while the chunk is unchanged")
	flags.BoolVar(&b.Copies, "clean-copies", false, "the copy of a clean replica may leave the activity log")
	flags.BoolVar(&b.CatchUps, "catch-ups", false, "unverified members catch up in place if the chunk needs them")
	flags.BoolVar(&b.Replaces, "replaces", false, "a rebuild may begin while a member is down")
	flags.BoolVar(&b.Losses, "losses", false, "a flush that succeeds vouches for what was acknowledged to its client")
}

func tell[R rule](out io.Writer, without R, r search.Result) int {
	note := ""
	if without != 0 {
		note = ", although this was left out: " + without.Without()
	}
	switch {
	case r.Violation != "":
		fmt.Fprintf(out, "VIOLATION after %d steps, %d states: %s\n", len(r.Trace), r.States, r.Violation)
		if note != "" {
			fmt.Fprintln(out, "left out:", without.Without())
		}
		for i, step := range r.Trace {
			fmt.Fprintf(out, "  %2d  %s\n", i+1, step)
		}
		return 1
	case !r.Complete:
		fmt.Fprintf(out, "no violation in the first %d states; there are more%s\n", r.States, note)
	default:
		fmt.Fprintf(out, "no violation; all %d states explored, %d steps deep%s\n", r.States, r.Depth, note)
	}
	return 0
}
