package stress

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/internal/retry"
	"pstorage/itest/harness/iscsi"
)

// The use of a LUN. The last LUN is scratch space, whose data are not verified.
const (
	scratch      = luns - 1
	sharedSector = 0
	usersEach    = 2 // users of each LUN, except for the scratch one
	regionStart  = 4096
	regionStep   = 32768
)

// Abuse is a set of users with their regions, and of abusers that disturb them.
type Abuse struct {
	Counts
	lab    *Lab
	seed   uint64
	users  []*user
	shared [scratch]counter
	bouts  uint64 // counts the calls of Run
}

// NewAbuse creates the users.
func (l *Lab) NewAbuse(seed uint64) *Abuse {
	a := &Abuse{lab: l, seed: seed}
	for lun := range scratch {
		for i := range usersEach {
			n := uint64(lun*usersEach + i)
			a.users = append(a.users, &user{
				lab: l, name: fmt.Sprint("user", n), random: rand.New(rand.NewPCG(seed, n)), counts: &a.Counts, shared: &a.shared[lun],
				region: newRegion(lun, regionStart+uint64(i)*regionStep, slots*slotSectors, n+1), inFlight: map[uint32]*command{},
			})
		}
	}
	return a
}

// abuser disturbs the target and its users, in rounds. Errors on its own connections are no faults
// of the target.
type abuser struct {
	*Abuse
	random *rand.Rand
	v      *loginUser
}

// Run runs all users and abusers for some time. It may be called again.
func (a *Abuse) Run(ctx context.Context, time time.Duration) error {
	timed, cancel := context.WithTimeout(ctx, time)
	defer cancel()
	group, timed := errgroup.WithContext(timed)
	for _, u := range a.users {
		group.Go(func() error { return u.run(timed) })
	}
	for i, round := range []func(*abuser, context.Context) error{(*abuser).reset, (*abuser).cut,
		(*abuser).readSlowly, (*abuser).sendGarbage, (*abuser).cycleLogin} {
		a.bouts++
		b := &abuser{Abuse: a, random: rand.New(rand.NewPCG(a.seed, 1000+a.bouts))}
		b.v = a.lab.newLoginUser(fmt.Sprint("bully", i), a.seed+a.bouts)
		b.v.wait = roundTimeout
		group.Go(func() error { return b.run(timed, round) })
	}
	return errors.Join(group.Wait(), ctx.Err())
}

// roundTimeout bounds a round, as commands that another initiator's reset has cleared are never
// answered.
const roundTimeout = 3 * time.Second

func (b *abuser) run(ctx context.Context, round func(*abuser, context.Context) error) error {
	defer b.v.leave()
	for ctx.Err() == nil {
		if err := round(b, ctx); err != nil {
			return err
		}
		if retry.Sleep(ctx, rand.N(300*time.Millisecond)) != nil {
			return nil
		}
	}
	return nil
}

// reset sends a task management function that affects other initiators, and waits for the answer.
func (b *abuser) reset(ctx context.Context) error {
	s, err := b.lab.enter(ctx, "resetter")
	if errors.Is(err, errEnd) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("resetter: %w", err)
	}
	defer s.Close()
	if err := s.SetDeadline(time.Now().Add(answerTimeout)); err != nil {
		return err
	}
	function := [...]byte{iscsi.ResetLUN, iscsi.ResetLUN, iscsi.ResetLUN, iscsi.ResetLUN, iscsi.ClearTaskSet, iscsi.ClearTaskSet, iscsi.ClearTaskSet,
		iscsi.ResetWarm, iscsi.ResetWarm, iscsi.ResetCold}[b.random.IntN(10)]
	tag, err := s.Manage(function, b.random.IntN(luns), reserved)
	for err == nil {
		var p iscsi.PDU
		if p, err = s.Receive(); err == nil && p.Opcode() == 0x22 && p.Tag() == tag {
			b.Resets.Add(1)
			if p.Header[2] != 0 {
				return fmt.Errorf("task management function %d: response %d", function, p.Header[2])
			}
			return nil
		}
	}
	return fmt.Errorf("task management function %d is not answered: %w", function, err)
}

// cut closes the connection in the middle of a transfer.
func (b *abuser) cut(ctx context.Context) error {
	s, err := b.lab.enter(ctx, "cutter")
	if err != nil {
		return nil
	}
	defer s.Close()
	b.Dropped.Add(1)
	_ = s.SetDeadline(time.Now().Add(roundTimeout))
	if b.v.begin(s) == nil {
		_ = s.Cut(scratch, iscsi.Write16(b.random.Uint64N(1000), 128), make([]byte, 128*sectorSize), b.random.IntN(70000))
	}
	return nil
}

// readSlowly asks for much data, and reads almost none of it.
func (b *abuser) readSlowly(ctx context.Context) error {
	s, err := b.lab.enter(ctx, "crawler")
	if err != nil {
		return nil
	}
	defer s.Close()
	b.Slow.Add(1)
	_ = s.SetDeadline(time.Now().Add(roundTimeout))
	for range 32 {
		if _, err := s.Command(b.random.IntN(luns), iscsi.Read16(b.random.Uint64N(lunSize/sectorSize-2048), 2048), nil, 2048*sectorSize); err != nil {
			return nil
		}
	}
	for range b.random.IntN(100) {
		if _, err := s.Take(make([]byte, 100)); err != nil || retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return nil
		}
	}
	return nil
}

// cycleLogin logs in or out in a random way. Resets by others may make that fail, but a login that
// the target must refuse never succeeds.
func (b *abuser) cycleLogin(ctx context.Context) error {
	b.Logins.Add(1)
	if err := b.v.cycle(ctx, kinds[b.random.IntN(len(kinds))]); errors.Is(err, errAdmitted) {
		return err
	}
	return nil
}

// sendGarbage sends garbage, either before a login or logged in to a target that nobody else uses.
func (b *abuser) sendGarbage(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	b.Garbage.Add(1)
	d := b.lab.trash
	requests := b.random.IntN(4)
	s, err := iscsi.Half(ctx, d.address, d.as("babbler", 1), requests, 0)
	if err != nil {
		return nil
	}
	defer s.Close()
	for range 1 + b.random.IntN(20) {
		if s.Send(b.garbage()) != nil {
			return nil
		}
	}
	_ = s.SetDeadline(time.Now().Add(100 * time.Millisecond))
	for err == nil {
		_, err = s.Take(make([]byte, 4096))
	}
	return nil
}

// garbage returns a PDU in which everything is random, or some fields, or only the length is valid.
func (b *abuser) garbage() []byte {
	n := b.random.IntN(512) &^ 3
	p := make([]byte, 48+n)
	for i := range p {
		p[i] = byte(b.random.Uint32())
	}
	if b.random.IntN(3) == 0 {
		return p
	}
	opcodes := []byte{0x43, 0x00, 0x40, 0x01, 0x41, 0x02, 0x42, 0x04, 0x44, 0x05, 0x06, 0x46, 0x10, 0x7f}
	p[0], p[4] = opcodes[b.random.IntN(len(opcodes))], 0
	binary.BigEndian.PutUint32(p[4:], uint32(n))
	if b.random.IntN(2) == 0 {
		copy(p[8:16], make([]byte, 8))                              // an existing LUN
		p[9] = 1                                                    // its number
		binary.BigEndian.PutUint32(p[24:], 1)                       // the next CmdSN
		binary.BigEndian.PutUint32(p[20:], b.random.Uint32N(1<<20)) // a length, or a tag
	}
	return p
}
