package prune

import "pstorage/itest/model/search"

// stepper adds a step.
type stepper func(label search.Label, change func(*state))

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(label search.Label, change func(*state)) {
		next := *s
		change(&next)
		out = append(out, search.Step[state]{Label: label, Next: next})
	}
	for i := range uint8(backups) {
		m.backupSteps(s, i, step)
	}
	for i := range uint8(len(s.pruners)) {
		m.pruneSteps(s, i, step)
	}
	return out
}

func (m *Model) backupSteps(s *state, i uint8, step stepper) {
	b := s.backups[i]
	advance := func(label search.Label, change func(*backup)) {
		step(label, func(s *state) { s.backups[i].phase++; change(&s.backups[i]) })
	}
	switch donor := s.backups[b.donor]; {
	case b.phase == unstarted && s.backups[i-1].phase != unstarted:
		chooseDonor(s, i, advance)
	case b.phase == chosen:
		advance(search.Say("backup %d writes its pin", i), func(b *backup) { b.running = true })
	case b.phase == pinned && b.donor != i && (m.Without == PruneVerify || b.resumes && donor.running || !b.resumes && donor.manifest):
		advance(search.Say("backup %d reuses the block", i), func(*backup) {})
	case b.phase == pinned:
		step(search.Say("backup %d uploads the block", i), func(s *state) { s.backups[i].phase, s.backups[i].uses, s.packs = verified, i, s.packs|1<<i })
	case b.phase == verified:
		advance(search.Say("backup %d writes its manifest", i), func(b *backup) { b.manifest = true })
	case b.manifest && !b.trash:
		step(search.Say("backup %d gets a pin in the trash", i), func(s *state) { s.backups[i].trash = true })
	case b.manifest:
		step(search.Say("the manifest of backup %d is deleted", i), func(s *state) { s.backups[i].manifest = false })
	}
}

func chooseDonor(s *state, i uint8, advance func(search.Label, func(*backup))) {
	advance(search.Say("backup %d has no donor", i), func(b *backup) { b.donor, b.uses = i, i })
	for j, donor := range s.backups[:i] {
		j := uint8(j)
		if donor.manifest {
			advance(search.Say("backup %d chooses the tree of %d", i, j), func(b *backup) { b.donor, b.uses = j, donor.uses })
		}
		if donor.running && s.packs&(1<<j) != 0 {
			advance(search.Say("backup %d chooses the upload of %d", i, j), func(b *backup) { b.donor, b.uses, b.resumes = j, j, true })
		}
	}
}

func (m *Model) pruneSteps(s *state, i uint8, step stepper) {
	p, other := s.pruners[i], s.pruners[1-i]
	switch p.phase {
	case idle:
		step(search.Say("a prune lists the packs"), func(s *state) {
			if s.pruners[i] = (pruner{phase: waiting, garbage: s.packs}); m.Without == PrunePacks {
				s.pruners[i].garbage = everything
			}
		})
	case waiting:
		if other.phase < expiring || other.phase == sweeping || m.Without == PruneLock {
			step(search.Say("a prune takes the lock"), func(s *state) { s.pruners[i].phase++ })
		}
	case expiring:
		expire(s, step)
		step(search.Say("a prune begins to list the roots"), func(s *state) { s.pruners[i].phase++ })
	case sweeping:
		step(search.Say("a prune deletes its garbage"), func(s *state) { s.packs, s.pruners[i] = s.packs&^p.garbage, pruner{} })
	default:
		m.list(s, i, step)
	}
}

// expire removes the pins of finished backups, and the trash at any time.
func expire(s *state, step stepper) {
	for i, b := range s.backups {
		if b.running && (b.manifest || b.trash) {
			step(search.Say("a prune removes the pin of backup %d", uint8(i)), func(s *state) { s.backups[i].running = false })
		}
		if b.trash && !b.manifest {
			step(search.Say("a prune removes backup %d from the trash", uint8(i)), func(s *state) { s.backups[i].trash = false })
		}
	}
}

// directory is a root directory. keeps returns the packs that a backup's object in it keeps alive.
type directory struct {
	label string
	keeps func(m *Model, b backup, i uint8) (set, bool)
}

var (
	manifests = directory{"a prune looks for the manifest of backup %d", func(_ *Model, b backup, _ uint8) (set, bool) {
		return 1 << b.uses, b.manifest
	}}
	running = directory{"a prune looks for the pin of backup %d", func(m *Model, b backup, i uint8) (set, bool) {
		if m.Without == PrunePin {
			return 1 << i, b.running
		}
		return 1<<i | 1<<b.uses, b.running
	}}
	trash = directory{"a prune looks for backup %d in the trash", func(_ *Model, b backup, _ uint8) (set, bool) {
		return 1 << b.uses, b.trash
	}}
)

func (m *Model) list(s *state, i uint8, step stepper) {
	order := [...]directory{manifests, running, trash}
	if m.Without == PruneTrash {
		order = [...]directory{trash, manifests, running}
	}
	dir := order[s.pruners[i].phase-firstListing]
	for j := range uint8(backups) {
		if s.pruners[i].listed&(1<<j) != 0 {
			continue
		}
		step(search.Say(dir.label, j), func(s *state) {
			p := &s.pruners[i]
			if packs, found := dir.keeps(m, s.backups[j], j); found {
				p.garbage &^= packs
			}
			if p.listed |= 1 << j; p.listed == everything {
				p.phase, p.listed = p.phase+1, 0
			}
		})
	}
}
