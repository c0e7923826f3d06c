package leader

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// BindNbdClient records the data that an NBD client uses under an export name.
func (l *Leader) BindNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.BindNbdClientReply, error) {
	var have *fsmpb.NbdBinding
	b, supported := nbdBindingIn(in), false
	err := l.View(func(v *fsm.View) error {
		have, supported = fsm.RecordedNbdBinding(v, b), v.Level() >= fsm.BindingLevel
		return nil
	})
	if err != nil || !supported || have.Blocked && have.Volume != b.Volume { // a refused QEMU retries for each request
		return &metapb.BindNbdClientReply{Recorded: have.GetVolume()}, Status(err)
	}
	earlier, err := propose[*fsmpb.NbdBinding](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_BindNbdClient{BindNbdClient: b}})
	return &metapb.BindNbdClientReply{Recorded: earlier.GetVolume()}, Status(err)
}

// UnbindNbdClient deletes the binding of a client that has disconnected.
func (l *Leader) UnbindNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.UnbindNbdClientReply, error) {
	if in.GetOwner() == 0 {
		return nil, Status(invalid("the binding has no owner"))
	}
	return unbind(ctx, l, nbdBindingIn(in))
}

// UnblockNbdClient deletes a blocked binding, whose client has ended according to an administrator.
func (l *Leader) UnblockNbdClient(ctx context.Context, in *metapb.NbdBinding) (*metapb.UnbindNbdClientReply, error) {
	return unbind(ctx, l, &fsmpb.NbdBinding{Export: in.GetExport(), Client: in.GetClient()})
}

func unbind(ctx context.Context, l *Leader, b *fsmpb.NbdBinding) (*metapb.UnbindNbdClientReply, error) {
	if _, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_UnbindNbdClient{UnbindNbdClient: b}}); err != nil {
		return nil, Status(err)
	}
	return &metapb.UnbindNbdClientReply{}, nil
}

func nbdBindingIn(in *metapb.NbdBinding) *fsmpb.NbdBinding {
	return &fsmpb.NbdBinding{Export: in.GetExport(), Client: in.GetClient(), Volume: in.GetVolume(), Owner: in.GetOwner()}
}
