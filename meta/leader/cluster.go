package leader

import (
	"context"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// maxParameters is the most parameters of one SetConfig.
const maxParameters = 100

// SetConfig sets parameters.
func (l *Leader) SetConfig(ctx context.Context, in *metapb.SetConfigRequest) (*metapb.SetConfigReply, error) {
	if len(in.Set) > maxParameters {
		return nil, Status(invalid("cannot set %d parameters at once", len(in.Set)))
	}
	for name, value := range in.Set {
		if err := config.Check(name, value); err != nil {
			return nil, Status(err)
		}
	}
	if err := l.View(func(v *fsm.View) error { return keepsTargets(v, in.Set[config.Front]) }); err != nil {
		return nil, Status(err)
	}
	if len(in.Set) > 0 {
		_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetConfig{SetConfig: &fsmpb.SetConfig{Set: in.Set}}})
		if err != nil {
			return nil, Status(err)
		}
		l.rescan()
	}
	out := &metapb.SetConfigReply{}
	err := l.View(func(v *fsm.View) error {
		out.Config, out.Notes = config.All(v.Config()), config.Notes(v.Config())
		return nil
	})
	return out, Status(err)
}

// CreateServer gives a new chunk server its number.
func (l *Leader) CreateServer(ctx context.Context, in *metapb.CreateServerRequest) (*metapb.CreateServerReply, error) {
	s, err := propose[*fsmpb.Server](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{
		Address: in.Address, Host: in.Host, Created: unixNow(), Location: in.Location, Tier: in.Tier}}})
	if err != nil {
		return nil, Status(err)
	}
	return l.serverCreated(s)
}
