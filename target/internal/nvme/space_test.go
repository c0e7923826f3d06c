package nvme

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	host "pstorage/itest/harness/nvme"
)

func connectToFullCluster(l *lab, waitForSpace bool) *host.Controller {
	l.config.WaitForSpace = waitForSpace
	l.start()
	l.setFull(true)
	return l.connect(hostA)
}

func TestAHostRetriesItsWritesToAFullCluster(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, data := connectToFullCluster(l, true), filled(1, 512)
		for _, change := range []*host.Command{host.Write(1, 0, data), host.WriteZeroes(1, 0, 512), host.Deallocate(1, [2]uint64{0, 1})} {
			began := time.Now()
			must(t, c.IO.Send(change))
			expectData(t, c.IO, 0, filled(0, 512))
			if time.Since(began) > 0 {
				t.Error("a read has waited for space")
			}
			expect(t, c.IO.Wait(change), host.PathError)
			if took := time.Since(began); change.Final || took != spaceRetryInterval {
				t.Errorf("answered after %v, do not retry: %v", took, change.Final)
			}
		}
		if l.submitted[0].Flags&block.RetriesNoSpace == 0 {
			t.Error("the volume would not report the write as waiting")
		}
		l.setFull(false)
		must(t, c.IO.Do(host.Write(1, 0, data)))
	})
}

func TestAWriteThatWaitsForSpaceDoesNotDelayAHandover(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, write := connectToFullCluster(l, true), host.Write(1, 0, filled(1, 512))
		must(t, c.IO.Send(write))
		synctest.Wait()
		began, drained := time.Now(), make(chan error)
		go func() { drained <- l.server.Drain(t.Context(), &l.info) }()
		expect(t, c.IO.Wait(write), host.PathError)
		must(t, <-drained)
		if took := time.Since(began); took > 0 {
			t.Errorf("the handover took %v", took)
		}
	})
}

func TestWritesToAFullClusterFailIfTheAdministratorWantsThat(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := connectToFullCluster(l, false)
		expect(t, c.IO.Do(host.Write(1, 0, filled(1, 512))), host.CapacityExceeded)
	})
}
