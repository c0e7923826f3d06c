package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// HostsLevel is the level of maintenance, the removal of hosts, and changes of the password.
	HostsLevel = numberedLevel
	// maxAbsences is how many hosts can be in maintenance or in removal at a time.
	maxAbsences = 256
)

// absencesKey is in the bucket "cluster". Part of the format.
var absencesKey = []byte("absences")

// absenceList has the hosts in maintenance or in removal, in the bucket "cluster".
type absenceList struct{ tx *txn }

// Absences returns the hosts that are in maintenance or are being removed.
func (v *View) Absences() *fsmpb.Absences { return absenceList{v.txn}.get() }

func (absences absenceList) get() *fsmpb.Absences {
	all := &fsmpb.Absences{}
	absences.tx.getMessage(absences.tx.cluster, absencesKey, all)
	return all
}

// set replaces the whole list, so that two absences cannot each be judged safe without the other.
func (absences absenceList) set(c *fsmpb.Absences) error {
	if c.Revision != absences.get().Revision {
		return fmt.Errorf("the hosts in maintenance: %w", ErrConflict)
	}
	if len(c.Hosts) > maxAbsences {
		return fmt.Errorf("at most %d hosts can be in maintenance or in removal: %w", maxAbsences, ErrInvalid)
	}
	absences.tx.putMessage(absences.tx.cluster, absencesKey, &fsmpb.Absences{Revision: c.Revision + 1, Hosts: c.Hosts})
	return nil
}

func (tx *txn) setPassword(c *fsmpb.SetPassword) error {
	tx.putMessage(tx.cluster, passwordKey, &fsmpb.Init{PasswordSalt: c.Salt, PasswordHash: c.Hash, PasswordRounds: c.Rounds})
	return nil
}

func (tx *txn) nameMember(c *fsmpb.NameMember) error {
	m, err := tx.member(c.Id)
	if err != nil {
		return err
	}
	if max(len(c.Host), len(c.HostName)) > MaxHost {
		return fmt.Errorf("host %q: %w", shorten(c.Host), ErrInvalid)
	}
	m.Host, m.HostName = c.Host, c.HostName
	tx.putMessage(tx.members, memberKey(c.Id), m)
	return nil
}
