package nvme

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/san"
)

func TestRandomCommandsMatchAModel(t *testing.T) {
	for _, digests := range []bool{false, true} {
		t.Run(fmt.Sprint("digests=", digests), func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				c, err := l.try(host.Options{Host: hostA, Digests: digests})
				must(t, err)
				random, model := rand.New(rand.NewPCG(1, 2)), make([]byte, 2*maxTransfer)
				for i := range 100 {
					lba, size := random.Uint64N(maxTransfer/512), 512<<random.IntN(12)
					part := model[lba*512:][:size]
					switch clear(part); i % 4 {
					case 0:
						must(t, c.IO.Do(host.WriteZeroes(1, lba, size)))
					case 1:
						must(t, c.IO.Do(host.Deallocate(1, [2]uint64{lba + 1, uint64(size/512 - 1)}, [2]uint64{lba, 1})))
					default:
						copy(part, filled(byte(i), size))
						must(t, c.IO.Do(host.Write(1, lba, part)))
					}
					must(t, c.IO.Do(host.Compare(1, lba, part)))
					expectData(t, c.IO, lba/2, model[lba/2*512:][:maxTransfer])
				}
			})
		})
	}
}

func TestWritesAreDurableWithoutAFlush(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, explicit := l.connect(hostA), host.Write(1, 0, filled(1, 512))
		explicit.Entry[51] |= bitFUA >> 24
		must(t, c.IO.Do(host.Write(1, 0, filled(1, 512))))
		must(t, c.IO.Do(explicit))
		if got := l.submitted; got[0].Flags != block.FUA|block.ImpliedFUA || got[1].Flags != block.FUA {
			t.Errorf("flags %v and %v", got[0].Flags, got[1].Flags)
		}
	})
}

func TestInvalidCommandsFailAlone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		expect(t, c.IO.Do(host.Write(1, testSize/512-1, filled(1, 1024))), host.OutOfRange)
		expect(t, c.IO.Do(host.Deallocate(1, [2]uint64{1<<64 - 1, 2})), host.OutOfRange)
		expect(t, c.IO.Do(host.Read(2, 0, 512)), host.InvalidNamespace)
		expect(t, c.IO.Do(host.New(0x7c, 1)), host.InvalidOpcode)
		expect(t, c.IO.Do(host.Compare(1, 0, filled(1, 512))), host.CompareFailed)
		expect(t, c.IO.Do(host.Write(1, 0, filled(1, 512)).Fused(2)), host.MissingFused)
		l.change(func(info *san.Target) { info.LUNs[0].ReadOnly = true })
		expect(t, c.IO.Do(host.Write(1, 0, filled(1, 512))), host.WriteProtected)
		if _, changes := l.counts(); changes != 0 {
			t.Errorf("%d changes have reached the volume", changes)
		}
	})
}

func TestFusedCompareAndWrite(t *testing.T) {
	for _, size := range []int{512, 32 << 10} { // in the capsule, and requested
		inLab(t, func(t *testing.T, l *lab) {
			c := l.connect(hostA)
			swap := func(old, next byte, wantCompare, wantWrite error) {
				compare, write := host.Compare(1, 8, filled(old, size)).Fused(1), host.Write(1, 8, filled(next, size)).Fused(2)
				must(t, c.IO.Send(compare, write))
				expect(t, c.IO.Wait(compare), wantCompare)
				expect(t, c.IO.Wait(write), wantWrite)
			}
			swap(0, 1, nil, nil)
			swap(0, 2, host.CompareFailed, host.FailedFused)
			expectData(t, c.IO, 8, filled(1, size))
		})
	}
}

func TestAControllerEndsWithoutKeepAlives(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, err := l.try(host.Options{Host: hostA, KeepAlive: 5 * time.Second})
		must(t, err)
		for range 3 {
			time.Sleep(4 * time.Second)
			must(t, c.Admin.Do(host.KeepAlive()))
		}
		l.hold()
		must(t, c.IO.Send(host.Write(1, 0, filled(1, 512)), host.Write(1, 0, filled(2, 512))))
		time.Sleep(6 * time.Second)
		l.release()
		synctest.Wait()
		if opens, changes := l.counts(); opens != 0 || changes != 1 || len(l.server.Sessions(testName)) != 0 {
			t.Errorf("%d opens, %d writes, sessions %v", opens, changes, l.server.Sessions(testName))
		}
	})
}

func TestCommandsWaitForMemory(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Memory = 3 * maxTransfer
		l.start()
		c := l.connect(hostA)
		var all []*host.Command
		for i := range 100 {
			all = append(all, host.Read(1, 0, maxTransfer))
			if i%2 == 0 {
				all[i] = host.Write(1, uint64(i)*1024, filled(1, maxTransfer/2))
			}
		}
		must(t, c.IO.Send(all...))
		expectData(t, l.connect(hostB).IO, 0, filled(0, maxTransfer)) // the first host holds the budget
		for _, command := range all {
			must(t, c.IO.Wait(command))
		}
		if synctest.Wait(); l.server.memory.Load() != l.config.Memory {
			t.Errorf("%d bytes of the budget are left", l.server.memory.Load())
		}
	})
}

func TestReservationsSurviveTheServer(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a, b, data := l.connect(hostA), l.connect(hostB), filled(1, 512)
		must(t, a.IO.Do(host.Register(1, 10)))
		must(t, b.IO.Do(host.Register(1, 11)))
		must(t, a.IO.Do(host.Acquire(1, 10, 0)))
		l.start()
		a, b = l.connect(hostA), l.connect(hostB)
		expect(t, b.IO.Do(host.Write(1, 0, data)), host.Conflict)
		expect(t, b.IO.Do(host.Acquire(1, 11, 0)), host.Conflict)
		l.hold()
		must(t, a.IO.Send(host.Write(1, 0, data)))
		synctest.Wait()
		preempted := make(chan error, 1)
		go func() { preempted <- b.IO.Do(host.Acquire(1, 11, 10)) }()
		if synctest.Wait(); len(preempted) > 0 {
			t.Fatal("the preemption has not waited for the write")
		}
		l.release()
		must(t, <-preempted)
		expect(t, a.IO.Do(host.Write(1, 0, data)), host.Conflict)
		must(t, b.IO.Do(host.Write(1, 0, data)))
		if log := expectEvent(t, a, logReservations); log[8] != 1 {
			t.Errorf("notice of type %d, want that the registration was preempted", log[8])
		}
	})
}
