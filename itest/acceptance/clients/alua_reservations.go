package clients

import "context"

// reserve gives the reservations of LUNs 1 and 2 to guest a, the first through a standby path.
func (t *aluaTrial) reserve(ctx context.Context) {
	t.do(ctx, t.a, "register 1 %s && via 1 %s reserve %[1]s", t.a.key, t.After(t.owner).Portal())
	t.do(ctx, t.a, "register 2 %s && via 2 %s reserve %[1]s", t.a.key, t.owner.Portal())
	t.holder, t.challenger = t.a, t.b
	t.unfence(ctx)
}

// unfence is the action "on" of fence_scsi for guest b.
func (t *aluaTrial) unfence(ctx context.Context) {
	t.do(ctx, t.b, "register 1 %s && put 1 b", t.b.key)
	t.fenced = false
}

// fence is the action "off" of fence_scsi for guest b, unless that is still fenced.
func (t *aluaTrial) fence(ctx context.Context, portal string) {
	if !t.fenced {
		t.do(ctx, t.b, "put 1 b")
		t.do(ctx, t.a, "via 1 %s reserved %s %s && via 1 %[1]s preempt %[2]s %[3]s abort", portal, t.a.key, t.b.key)
	}
	t.do(ctx, t.b, "refused put 1 fenced")
	t.fenced = true
}

// challenge begins the arbitration of a Windows cluster: a node registers, and fails to reserve.
func (t *aluaTrial) challenge(ctx context.Context) {
	t.do(ctx, t.challenger, "register 2 %s && via 2 %s refused reserve %[1]s", t.challenger.key, t.After(t.owner).Portal())
}

// arbitrate ends it. The holder defends the disk by removing the challenger's key, or else the
// challenger preempts the reservation.
func (t *aluaTrial) arbitrate(ctx context.Context, portal string, defended bool) {
	t.do(ctx, t.holder, "via 2 %s reserved %s %s", portal, t.holder.key, t.challenger.key)
	if !defended {
		t.holder, t.challenger = t.challenger, t.holder
	}
	t.do(ctx, t.holder, "via 2 %s preempt %s %s && put 2 %[2]s", portal, t.holder.key, t.challenger.key)
	t.do(ctx, t.challenger, "via 2 %s refused preempt %s %s && refused put 2 lost", portal, t.challenger.key, t.holder.key)
}

// checkReservations checks that a path reports the outcome of fence and arbitrate, and that the
// losers have written nothing.
func (t *aluaTrial) checkReservations(ctx context.Context, portal string) {
	t.do(ctx, t.b, "via 1 %s reserved %s && has 1 b", portal, t.a.key)
	t.do(ctx, t.b, "via 2 %s reserved %s && has 2 %[2]s", portal, t.holder.key)
}
