package leader

import (
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// renewForwarding answers a front end that asks about all the volumes for which it forwards. It
// confirms those that are still as the front end knows them. For the others, the front end asks for
// the lease, and learns from the answer what has changed.
func (l *Leader) renewForwarding(in *metapb.RenewRequest) (*metapb.RenewReply, error) {
	out := &metapb.RenewReply{}
	err := l.View(func(v *fsm.View) error {
		for _, known := range in.Forwarded {
			n := v.Node(known.File)
			if n == nil || n.Removed || n.Trash != nil || l.LeaseOver(known.File, n) {
				continue
			}
			sameAccess := n.Epoch == known.Epoch && n.Attachments.GetRevision() == known.Attachments
			if sameAccess && n.Size == known.Size && n.Losses == known.Losses {
				l.sharing.noteForwarder(known.File, in.Client)
				out.Unchanged = append(out.Unchanged, known.File)
			}
		}
		return nil
	})
	return out, Status(err)
}
