package fsm

import (
	"fmt"
	"slices"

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

// Absences returns the hosts that are in maintenance or are being removed.
func (tx *txn) Absences() *fsmpb.Absences {
	all := &fsmpb.Absences{}
	tx.getMessage(tx.cluster, absencesKey, all)
	return all
}

// setAbsences replaces the whole list, so that two absences cannot each be judged safe without the
// other.
func (tx *txn) setAbsences(c *fsmpb.Absences) error {
	if c.Revision != tx.Absences().Revision {
		return fmt.Errorf("the hosts in maintenance: %w", ErrConflict)
	}
	if len(c.Hosts) > maxAbsences {
		return fmt.Errorf("at most %d hosts can be in maintenance or in removal: %w", maxAbsences, ErrInvalid)
	}
	tx.putMessage(tx.cluster, absencesKey, &fsmpb.Absences{Revision: c.Revision + 1, Hosts: c.Hosts})
	return nil
}

func (tx *txn) setPassword(c *fsmpb.SetPassword) error {
	tx.putMessage(tx.cluster, passwordKey, &fsmpb.Init{PasswordSalt: c.Salt, PasswordHash: c.Hash, PasswordRounds: c.Rounds})
	return nil
}

func (tx *txn) forgetHosts(c *fsmpb.ForgetHosts) error {
	targets := slices.DeleteFunc(tx.targetList(), func(t *fsmpb.Target) bool { return !slices.Contains(c.Identities, t.Host) })
	if i := slices.IndexFunc(targets, (*fsmpb.Target).GetEnabled); i >= 0 {
		return fmt.Errorf("target %s runs on the host: %w", targets[i].Name, ErrInUse)
	}
	for _, t := range targets {
		t.Host = ""
		tx.putTarget(t)
		tx.registeredElsewhere(ResourceOf(t))
	}
	for _, id := range c.Identities {
		if tx.host(id) != nil {
			tx.delete(tx.hosts, []byte(id))
		}
	}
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
