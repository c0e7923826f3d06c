package nvme

import (
	"testing"

	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/reservation"
)

func withKeys(opcode byte, dword uint32, own, other uint64) *host.Command {
	return host.New(opcode, 1, dword).Sending(le.AppendUint64(le.AppendUint64(nil, own), other))
}

func TestTheNewKeyZeroUnregisters(t *testing.T) {
	for name, unregister := range map[string]*host.Command{
		"replace":                    withKeys(opRegister, actionReplace, 10, 0),
		"replace, ignoring the key":  withKeys(opRegister, actionReplace|bitIgnoreKey, 7, 0),
		"register, ignoring the key": withKeys(opRegister, actionRegister|bitIgnoreKey, 0, 0),
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				a, b := l.connect(hostA), l.connect(hostB)
				must(t, a.IO.Do(host.Register(1, 10)))
				must(t, a.IO.Do(host.Acquire(1, 10, 0)))
				must(t, b.IO.Do(host.Register(1, 11)))
				expect(t, a.IO.Do(withKeys(opRegister, actionReplace, 7, 0)), host.Conflict)
				expect(t, a.IO.Do(host.Register(1, 0)), host.Conflict)
				must(t, a.IO.Do(unregister))
				must(t, b.IO.Do(host.Acquire(1, 11, 0)))
				expect(t, a.IO.Do(host.Write(1, 0, filled(1, 512))), host.Conflict)
				must(t, a.IO.Do(host.Register(1, 12)))
			})
		})
	}
}

func TestNoHostRegistersWithTheKeyZero(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		expect(t, c.IO.Do(host.Register(1, 0)), host.Status(invalidField&^doNotRetry))
		expect(t, c.IO.Do(host.Acquire(1, 0, 0)), host.Conflict)
	})
}

func TestASavedReservationWithTheKeyZeroCanBePreempted(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		holder := registrantOf([16]byte{}, hostA)
		saved := reservation.State{Registrations: []reservation.Registration{{Initiator: holder.Initiator}}}
		saved.Hold(reservation.WriteExclusive, holder)
		must(t, l.config.Reservations.Save(l.info.LUNs[0].ID, saved))
		b, data := l.connect(hostB), filled(1, 512)
		must(t, b.IO.Do(host.Register(1, 11)))
		expect(t, b.IO.Do(host.Write(1, 0, data)), host.Conflict)
		must(t, b.IO.Do(withKeys(opAcquire, 1<<8|actionPreempt, 11, 0)))
		must(t, b.IO.Do(host.Write(1, 0, data)))
	})
}
