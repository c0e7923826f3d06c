// Package reservations saves persistent reservations, and SANITIZE operations under way, at the
// metadata servers. So they outlive the process that serves a volume, and every host that serves
// the volume later finds them.
//
// # Format (versions 1 to 3) of a volume's state; numbers are big endian
//
//	0     1   version: 3, or before it 2, where there is a SANITIZE operation, which older programs refuse to serve the volume under
//	1     1   flags: 1: the reservations are to survive a loss of power (APTPL)
//	2     1   type of the reservation, 0: none
//	3     4   generation
//	7     2   number of registrations
//	9         port: the reservation's holder
//	          registrations, each: u64 key, port
//	          versions 2 and 3: sanitization
//	          version 3: u64 number of the file that it was begun on
//
//	port: u16 relative identifier of the target port · u8 n · n bytes: name of the initiator port
//
//	sanitization: u8 service action · u8 flags: 1: unrestricted (AUSE), 2: failed, 4: inverted between passes · u8 passes, u8 those that are done ·
//	u64 bytes done of the next pass · u16 n · n bytes: pattern
//
// Two lists of initiator ports are saved beside it, in fields of their own: those that take the
// volume for another disk, and those that have identified it.
//
// A volume that no initiator has ever reserved has no state. A volume that is switched to a
// snapshot continues as another file. Its reservations stay, but a SANITIZE operation does not: it
// was about the former file.
//
// # DESIGN
//
// Invariant: a state replaces only the state that it was made from. Only the process that has the
// volume's lease can save it, under the epoch at which it has loaded the old state: the metadata
// servers compare revision and epoch when they commit. So a process that was suspended until its
// lease had expired changes nothing, and the next one loads the state that was committed last.
//
// A save that gets no answer in time counts as failed. Before the next save, the store asks the
// metadata servers whether it was committed, and continues from the state that they have.
//
// Goroutines: none of its own. Locks: Store.mu guards the table of volumes; volume.mu is held while
// the state of one is loaded or saved.
package reservations

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/targetpb"
	"pstorage/target/scsi"
)

const (
	// loadTimeout and saveTimeout limit one call to the metadata servers, including a change of their
	// leader. Both are well below the time that initiators wait for a command.
	loadTimeout = 10 * time.Second
	saveTimeout = 20 * time.Second
)

// errNotHeld means that this process does not hold the volume's lease, or not any more.
var errNotHeld = errors.New("this host does not hold the volume's lease")

// Lease identifies the lease under which this process uses a volume. The epoch is 0 while the
// process forwards to the holder, and can load reservations but not change them.
type Lease struct {
	File, Epoch uint64
	Client      [16]byte
}

// Leases knows the leases that this process holds.
type Leases interface {
	// Lease returns the lease of an open volume, whose id is that of block.VolumeInfo.
	Lease(volume [16]byte) (l Lease, ok bool)
}

// Store implements scsi.Reservations with the metadata servers.
type Store struct {
	meta   targetpb.TargetsClient
	leases Leases

	mu      sync.Mutex
	volumes map[[16]byte]*volume
}

// volume is the last known state of a volume at the metadata servers.
type volume struct {
	mu          sync.Mutex
	lease       Lease
	revision    uint64
	unconfirmed [][]byte                  // the saves for this revision whose results are unknown
	outsiders   []string                  // as the metadata servers have them; after an unconfirmed save, as before it
	known       *targetpb.KnownInitiators // like outsiders; nil: the list is not complete
}

// New returns a store. meta has to follow the leader of the metadata servers, as meta/client does.
func New(meta targetpb.TargetsClient, leases Leases) *Store {
	return &Store{meta: meta, leases: leases, volumes: map[[16]byte]*volume{}}
}

// Durable implements scsi.Reservations: saved state survives this process.
func (s *Store) Durable() bool { return true }

func (s *Store) volume(id [16]byte) *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.volumes[id]
	if v == nil {
		v = &volume{}
		s.volumes[id] = v
	}
	return v
}

// Load implements scsi.Reservations. The volume must be open, since later saves are made under its
// lease.
func (s *Store) Load(id [16]byte) (state scsi.ReservationState, err error) {
	lease, ok := s.leases.Lease(id)
	if !ok {
		return state, fmt.Errorf("load reservations: %w", errNotHeld)
	}
	v := s.volume(id)
	v.mu.Lock()
	defer v.mu.Unlock()
	reply, err := s.ask(lease.File)
	if err == nil {
		state, err = decodeOf(lease.File, reply.State)
	}
	if err != nil {
		return state, fmt.Errorf("load reservations of file %d: %w", lease.File, err)
	}
	v.lease = lease
	v.learn(reply)
	state.Mistaken, state.Known, state.KnowsAll = reply.Outsiders, reply.Known.GetPorts(), reply.Known != nil && lease.Epoch != 0
	state.Former = reply.Former
	return state, nil
}

// learn takes over the state that the metadata servers have.
func (v *volume) learn(r *targetpb.Reservations) {
	v.revision, v.outsiders, v.known, v.unconfirmed = r.Revision, r.Outsiders, r.Known, nil
}

func (s *Store) ask(file uint64) (*targetpb.Reservations, error) {
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	return s.meta.LoadReservations(ctx, &targetpb.LoadReservationsRequest{File: file})
}

// Save implements scsi.Reservations.
func (s *Store) Save(id [16]byte, state scsi.ReservationState) error {
	v := s.volume(id)
	v.mu.Lock()
	defer v.mu.Unlock()
	if now, ok := s.leases.Lease(id); ok && v.lease.Epoch == 0 && v.lease.File == now.File { // it was forwarding at the load
		v.lease = now
	}
	if v.lease.Epoch == 0 {
		return fmt.Errorf("save reservations: %w", errNotHeld)
	}
	text, err := encodeOf(v.lease.File, &state)
	if err == nil {
		err = s.settle(v)
	}
	if err == nil {
		err = s.save(v, text, &state)
	}
	if err != nil {
		return fmt.Errorf("save reservations of file %d: %w", v.lease.File, err)
	}
	return nil
}

// settle finds out whether an unconfirmed save was committed. If none was, one still can be until
// the revision changes.
func (s *Store) settle(v *volume) error {
	if v.unconfirmed == nil {
		return nil
	}
	reply, err := s.ask(v.lease.File)
	switch {
	case err != nil:
		return err
	case reply.Revision == v.revision+1 && v.isUnconfirmed(reply.State):
		v.learn(reply)
	case reply.Revision != v.revision:
		return fmt.Errorf("revision %d, expected %d: %w", reply.Revision, v.revision, errNotHeld)
	}
	return nil
}

func (v *volume) isUnconfirmed(text []byte) bool {
	return slices.ContainsFunc(v.unconfirmed, func(sent []byte) bool { return bytes.Equal(sent, text) })
}

// save sends the lists of initiator ports only if they have changed, as older metadata servers do
// not know them.
func (s *Store) save(v *volume, text []byte, state *scsi.ReservationState) error {
	ctx, cancel := context.WithTimeout(context.Background(), saveTimeout)
	defer cancel()
	request := &targetpb.SaveReservationsRequest{File: v.lease.File, Revision: v.revision, State: text, Client: v.lease.Client[:], Epoch: v.lease.Epoch}
	if !slices.Equal(state.Mistaken, v.outsiders) {
		request.Outsiders = &targetpb.OutsiderList{Ports: state.Mistaken}
	}
	if v.known != nil && (!state.KnowsAll || !slices.Equal(state.Known, v.known.Ports)) {
		request.Known = &targetpb.KnownInitiators{Ports: state.Known, More: !state.KnowsAll}
	}
	reply, err := s.meta.SaveReservations(ctx, request)
	if err == nil {
		v.revision, v.outsiders, v.unconfirmed = reply.Revision, reply.Outsiders, nil
		if request.Known != nil {
			v.known = request.Known
		}
		if v.known.GetMore() {
			v.known = nil
		}
		return nil
	}
	switch status.Code(err) {
	case codes.Aborted, codes.FailedPrecondition, codes.NotFound, codes.InvalidArgument: // an answer: nothing was saved
	default:
		if !v.isUnconfirmed(text) {
			v.unconfirmed = append(v.unconfirmed, text)
		}
	}
	return err
}

var _ scsi.Reservations = (*Store)(nil)
