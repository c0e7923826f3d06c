// Package merge models a replica of one block whose files keep their numbers when snapshots are
// deleted (R11gone). At any time, a rebuild must copy what each remaining layer shows, and a power
// cut may tear only layers in which recovery expects that.
package merge

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R11gone in docs/internals/rules.md.
const (
	None Rule = iota
	R11belong
	R11durable
	ruleCount
)

var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	R11belong:  {"R11belong", "a read of one layer omits the files of the layers that were merged into it"},
	R11durable: {"R11durable", "a merge is confirmed while the file of its layer is not durable"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

const (
	maxWrites = 3
	maxLayers = 4
)

type layer struct {
	shows     uint8 // the write that a read must return
	file      uint8 // the write in the file with this number; 0: there is no file
	dirty     bool  // the file is not durable
	gone      bool
	unflushed bool // the leader has the record of a pending snapshot
}

type state struct {
	layers      [maxLayers]layer
	top, writes uint8
}

// filesOf returns the numbers of the files that belong to a layer, the highest first.
func (s *state) filesOf(num int) (files []int) {
	for s.layers[num].gone {
		num++
	}
	for i := num; i == num || i >= 0 && s.layers[i].gone; i-- {
		if s.layers[i].file != 0 {
			files = append(files, i)
		}
	}
	return files
}

// Model is one search.
type Model struct{ Without Rule }

// Start has an empty replica.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	copied, mayTear := uint8(0), false
	for i, l := range s.layers[:s.top+1] {
		if mayTear = mayTear || l.unflushed || i == int(s.top); l.dirty && !mayTear {
			return "a power cut would tear a block that counts as flushed"
		}
		if l.gone {
			continue
		}
		if files := s.filesOf(i); len(files) > 0 && (files[0] == i || m.Without != R11belong) {
			copied = s.layers[files[0]].file
		}
		if copied != l.shows {
			return "a rebuild would copy the wrong data"
		}
	}
	return ""
}

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if next := *s; possible {
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	step(s.writes < maxWrites, "the block is written", (*state).write)
	step(s.top+1 < maxLayers, "a snapshot is taken", func(s *state) {
		s.layers[s.top].unflushed, s.layers[s.top+1].shows = true, s.writes
		s.top++
	})
	step(true, "the holder flushes", func(s *state) {
		for i := range s.layers {
			s.layers[i].dirty, s.layers[i].unflushed = false, false
		}
	})
	for i, l := range s.layers[:s.top] {
		files := s.filesOf(i)
		step(!l.gone, "a snapshot is deleted", func(s *state) { s.layers[i].gone = true })
		step(l.dirty, "a file is synced", func(s *state) { s.layers[i].dirty = false })
		step(len(files) > 1, "two files are merged", func(s *state) {
			s.layers[files[len(files)-2]].dirty = false
			s.remove(files[len(files)-1])
		})
		step(l.gone && len(files) <= 1 && (!l.dirty || m.Without == R11durable), "a merge is confirmed", func(s *state) {
			s.layers[i].unflushed = false
		})
	}
	return out
}

// write renumbers the top layer's only file, or else adds one.
func (s *state) write() {
	if files := s.filesOf(int(s.top)); len(files) == 1 {
		s.remove(files[0])
	}
	s.writes++
	s.layers[s.top] = layer{shows: s.writes, file: s.writes, dirty: true}
}

func (s *state) remove(file int) { s.layers[file].file, s.layers[file].dirty = 0, false }

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	p.Num(&s.top, 2)
	p.Num(&s.writes, 2)
	for i := range s.layers {
		l := &s.layers[i]
		p.Num(&l.shows, 2)
		p.Num(&l.file, 2)
		p.Flag(&l.dirty)
		p.Flag(&l.gone)
		p.Flag(&l.unflushed)
	}
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}
