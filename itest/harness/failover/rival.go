package failover

import (
	"encoding/binary"
	"errors"
	"fmt"

	"pstorage/itest/harness/iscsi"
)

const rivalName = "iqn.2014-04.com.example:rival"

// Reserved checks that the user's reservation is there: another initiator sees it, and may not
// write.
func (l *Lab) Reserved() error {
	s, err := openSession(l.login, rivalName)
	if err != nil {
		return err
	}
	defer s.Close()
	held, err := s.DoWhenReady(LUN, iscsi.ReadReservation(), nil, 24)
	if err != nil {
		return fmt.Errorf("read the reservation: %w", err)
	}
	if len(held) < 22 || binary.BigEndian.Uint64(held[8:]) != userKey || held[21] != iscsi.WriteExclusive {
		return fmt.Errorf("the user's reservation is gone: % x", held)
	}
	lba, data := written(0)
	switch _, err := s.DoWhenReady(LUN, iscsi.Write16(lba, sectors), data, 0); {
	case err == nil:
		return errors.New("another initiator may write although the disk is reserved")
	case !errors.Is(err, iscsi.ErrReserved):
		return fmt.Errorf("another initiator writes: %w", err)
	}
	return nil
}
