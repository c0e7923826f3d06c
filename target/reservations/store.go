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
	unconfirmed [][]byte               // the saves for this revision whose results are unknown
	loaded      *targetpb.Reservations // for TakePorts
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
	v.lease, v.revision, v.unconfirmed, v.loaded = lease, reply.Revision, nil, reply
	return state, nil
}

// TakePorts passes the lists of initiator ports that front ends up to 0.5 kept with a volume, and
// then deletes them. Such front ends no longer take them to be complete. It is called between Load
// and the first Save.
func (s *Store) TakePorts(id [16]byte, convert func(current, stale []string) error) error {
	v := s.volume(id)
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.loaded
	if v.loaded = nil; r == nil || r.Known == nil && len(r.Outsiders) == 0 {
		return nil
	}
	if err := convert(r.Known.GetPorts(), slices.Concat(r.Outsiders, r.Former)); err != nil || v.lease.Epoch == 0 {
		return err
	}
	request := &targetpb.SaveReservationsRequest{State: r.State, Outsiders: &targetpb.OutsiderList{}}
	if r.Known != nil { // naming the former ports deletes them from the record of the LUN
		request.Known = &targetpb.KnownInitiators{Ports: r.Former, More: true}
	}
	return s.save(v, request)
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
		err = s.save(v, &targetpb.SaveReservationsRequest{State: text})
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
		v.revision, v.unconfirmed = reply.Revision, nil
	case reply.Revision != v.revision:
		return fmt.Errorf("revision %d, expected %d: %w", reply.Revision, v.revision, errNotHeld)
	}
	return nil
}

func (v *volume) isUnconfirmed(text []byte) bool {
	return slices.ContainsFunc(v.unconfirmed, func(sent []byte) bool { return bytes.Equal(sent, text) })
}

func (s *Store) save(v *volume, request *targetpb.SaveReservationsRequest) error {
	ctx, cancel := context.WithTimeout(context.Background(), saveTimeout)
	defer cancel()
	request.File, request.Revision, request.Client, request.Epoch = v.lease.File, v.revision, v.lease.Client[:], v.lease.Epoch
	reply, err := s.meta.SaveReservations(ctx, request)
	if err == nil {
		v.revision, v.unconfirmed = reply.Revision, nil
		return nil
	}
	switch status.Code(err) {
	case codes.Aborted, codes.FailedPrecondition, codes.NotFound, codes.InvalidArgument: // an answer: nothing was saved
	default:
		if !v.isUnconfirmed(request.State) {
			v.unconfirmed = append(v.unconfirmed, request.State)
		}
	}
	return err
}

var _ scsi.Reservations = (*Store)(nil)
