package mirror

import (
	"context"
	"slices"
	"strings"

	"pstorage/meta/mirrorpb"
)

// offerTree makes an offer. A site of version 0.4 refuses the settings that it cannot apply, and is
// then offered the data without them.
//
// The peer is not asked for its version. Any of its front ends may answer, and an older one in an
// upgraded cluster would cost that cluster the LUNs that it already has.
func (r *replication) offerTree(ctx context.Context, l *link, m *mirrorpb.Mirror, offer *mirrorpb.Offer) (*mirrorpb.Incoming, error) {
	incoming, err := ask(ctx, l, l.Offer, offer)
	withholds := err != nil && isTooNew(err) && withhold(offer.Tree)
	if withholds {
		incoming, err = ask(ctx, l, l.Offer, offer)
	}
	if err == nil && (withholds || m.OlderPeer || r.olderPeer != nil) { // an older leader here would refuse the field
		r.olderPeer = &withholds
	}
	return incoming, err
}

// isTooNew recognizes the refusals of an older leader, and of one at a lower metadata level. Peers
// send only a code and a text.
func isTooNew(err error) bool {
	text := Message(err)
	return strings.Contains(text, "the request has fields of a newer version") || strings.Contains(text, "this feature requires metadata level")
}

// withhold removes what version 0.4 does not know from a tree, and reports whether there was any.
func withhold(t *mirrorpb.Tree) bool {
	found := withholdLUNs(t) || t.MarkedTargets
	t.MarkedTargets = false
	for _, e := range slices.Concat(t.Entries, t.Above) {
		if e.Attributes.GetWriteCache() != 0 {
			e.Attributes.WriteCache, found = 0, true
		}
	}
	return found
}

// withholdLUNs assigns the LUNs that version 0.4 cannot serve to a target that the tree lacks, and
// reports whether there are any. The peer then removes such a LUN, guards its volume, and warns
// with that name. If the entry were only guarded, the peer would keep a LUN that it had before.
func withholdLUNs(t *mirrorpb.Tree) (found bool) {
	maskedDisks := map[string]bool{}
	for _, e := range t.Entries {
		if e.Lun.GetMasked() {
			maskedDisks[e.Lun.Disk] = true
		}
	}
	for _, e := range t.Entries {
		e.Guarded = e.Guarded || maskedDisks[e.Path] // the volume of such a LUN has no data
		if l := e.Lun; l.GetMasked() || l.GetMarked() {
			e.Lun, found = &mirrorpb.Lun{Target: l.Target + " (upgrade this site for that)", Number: l.Number}, true
		}
	}
	return found
}
