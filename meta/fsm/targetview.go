package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// Target returns an iSCSI target by its stored name.
func (v *View) Target(name string) (*fsmpb.Target, error) {
	t := v.target(name)
	if t == nil {
		return nil, fmt.Errorf("target %s: %w", shorten(name), ErrUnknownTarget)
	}
	return t, nil
}

// Targets returns all iSCSI targets, by name.
func (v *View) Targets() []*fsmpb.Target { return v.targetList() }

// Checked returns a target in its stored form, except its LUNs and its revision, or an error if it
// is invalid.
func (v *View) Checked(t *fsmpb.Target) (*fsmpb.Target, error) { return v.checkedTarget(t) }

// Account returns an account, with its secret sealed.
func (v *View) Account(user string) (*fsmpb.Account, error) {
	if user != "" {
		if a := (accountTable{v.txn}).get(user); a != nil {
			return a, nil
		}
	}
	return nil, fmt.Errorf("account %s: %w", shorten(user), ErrUnknownAccount)
}

// Accounts returns all accounts, by name.
func (v *View) Accounts() (out []*fsmpb.Account) {
	for _, key := range keysWith(v.accounts, nil) {
		if a := (accountTable{v.txn}).get(string(key)); a != nil {
			out = append(out, a)
		}
	}
	return out
}

// Reservations returns a volume's reservations; revision 0: none were ever saved.
func (v *View) Reservations(file uint64) (*fsmpb.Reservations, error) {
	if _, err := v.fileNode(file); err != nil {
		return nil, err
	}
	return reservationTable{v.txn}.get(file), v.err
}

// Reserved calls yield for every volume that reservations were saved for.
func (v *View) Reserved(yield func(file uint64, r *fsmpb.Reservations)) {
	for _, key := range keysWith(v.reservations, nil) {
		yield(number(key), reservationTable{v.txn}.get(number(key)))
	}
}

// KeyMark returns the mark by which servers recognize the key that accounts are sealed with; nil:
// there is none yet.
func (v *View) KeyMark() []byte { return slices.Clone(v.cluster.Get(keyKey)) }

// checkTargets looks for contradictions between targets, their volumes and accounts.
func (v *View) checkTargets() error {
	volumes := map[uint64]string{} // of LUNs
	last := number(v.cluster.Get(lastTargetKey))
	for _, t := range v.targetList() {
		now, err := v.checkedTarget(t)
		if err != nil || !proto.Equal(t, now) {
			return fmt.Errorf("invalid record of target %s: %v: %w", t.Name, err, ErrCorrupt)
		}
		if t.Revision == 0 || t.Revision > last || len(t.Luns) > maxLuns {
			return fmt.Errorf("target %s: revision %d of %d, %d LUNs: %w", t.Name, t.Revision, last, len(t.Luns), ErrCorrupt)
		}
		for i, l := range t.Luns {
			if i > 0 && t.Luns[i-1].Number >= l.Number || volumes[l.File] != "" {
				return fmt.Errorf("target %s: LUN %d on file %d is listed twice: %w", t.Name, l.Number, l.File, ErrCorrupt)
			}
			volumes[l.File] = t.Name
		}
	}
	if err := checkShared(v.targetList()); err != nil {
		return err
	}
	if err := (hostGroupTable{v.txn}).check(); err != nil {
		return err
	}
	return v.checkVolumes(volumes)
}

// checkVolumes: the volumes of all LUNs name their targets, and no other files do.
func (v *View) checkVolumes(volumes map[uint64]string) (err error) {
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if n.Target != volumes[id] || n.Target != "" && n.Directory {
			err = fmt.Errorf("file %d belongs to target %q but is a LUN of %q: %w", id, n.Target, volumes[id], ErrCorrupt)
		}
		delete(volumes, id)
		return err == nil
	})
	for file, target := range volumes {
		if err == nil {
			err = fmt.Errorf("target %s: file %d of a LUN is missing: %w", target, file, ErrCorrupt)
		}
	}
	v.Reserved(func(file uint64, r *fsmpb.Reservations) {
		if _, missing := v.fileNode(file); err == nil && (missing != nil || r.Revision == 0) {
			err = fmt.Errorf("reservations of file %d, revision %d: %v: %w", file, r.Revision, missing, ErrCorrupt)
		}
	})
	return err
}
