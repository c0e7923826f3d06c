// Package resume models clients that lose the lease of a file and go on under a new one (R18). The
// programs of such a client remember what the file said, so it must not go on if another client has
// written meanwhile.
package resume

import "pstorage/itest/model/search"

const (
	clients   = 2
	lastEpoch = 6
)

// record is what the metadata servers have of the file.
type record struct {
	epoch uint8 // of the last grant
	data  uint8 // the data epoch
	prior uint8 // the one before it
}

// client is a mount, or a front end, which never resumes.
type client struct {
	data     uint8 // the data epoch under which its programs have the file open; 0: they have not
	lease    uint8 // the epoch of its lease; 0: it has none
	wrote    bool  // under this lease
	outdated bool  // another client has written since its programs opened the file
}

// state is the whole state.
type state struct {
	record
	backup    record // as a metadata server has it that lags; epoch 0: none does
	recovered bool   // the cluster has gone on from the backup
	skipped   uint8  // the next grant skips the epochs up to this one; 0: none
	clients   [clients]client
}

// Model is one search.
type Model struct{ Without Rule }

// Start: nobody has held the file.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	for _, c := range s.clients {
		if c.lease != 0 && c.outdated {
			return "programs go on with a file that another client has written"
		}
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.epoch, &s.data, &s.prior, &s.backup.epoch, &s.backup.data, &s.backup.prior, &s.skipped} {
		p.Num(n, 4)
	}
	p.Flag(&s.recovered)
	for i := range s.clients {
		c := &s.clients[i]
		p.Num(&c.data, 4)
		p.Num(&c.lease, 4)
		p.Flag(&c.wrote)
		p.Flag(&c.outdated)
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
