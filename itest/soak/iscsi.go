package main

import (
	"context"
	"time"

	"pstorage/itest/harness/iscsi"
)

// lunVolume is served by the automatic iSCSI target of every host.
const lunVolume = "datastore"

type iscsiSession struct{ *iscsi.Session }

func connectISCSI(ctx context.Context, h *host) (session, error) {
	var s iscsiSession
	err := h.net.Do(func() (err error) {
		s.Session, err = iscsi.Login(ctx, "127.0.0.1:3260",
			iscsi.Options{Initiator: "iqn.2014-04.com.pstorage:soak", Target: "iqn.2014-04.com.pstorage:" + lunVolume})
		return err
	})
	return s, err
}

func (s iscsiSession) read(first, count int) ([]byte, error) {
	if err := s.SetDeadline(time.Now().Add(lunTimeout)); err != nil {
		return nil, err
	}
	return s.DoWhenReady(1, iscsi.Read16(uint64(first), uint32(count)), nil, count*sectorBytes)
}

func (s iscsiSession) write(batch []sectorWrite) error {
	if err := s.SetDeadline(time.Now().Add(lunTimeout)); err != nil {
		return err
	}
	inFlight := map[uint32]*sectorWrite{} // by tag
	for i, w := range batch {
		tag, err := s.Command(1, iscsi.Write16(uint64(w.first), uint32(len(w.data)/sectorBytes)), w.data, 0)
		if err != nil {
			return err
		}
		inFlight[tag] = &batch[i]
	}
	for len(inFlight) > 0 {
		reply, err := s.Receive()
		if err != nil {
			return err
		}
		if w := inFlight[reply.Tag()]; w != nil {
			w.acknowledged = reply.Status() == 0
		}
		delete(inFlight, reply.Tag())
	}
	return nil
}
