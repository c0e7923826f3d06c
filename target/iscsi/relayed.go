package iscsi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/forward/forwardpb"
	"pstorage/target/internal/san"
	"pstorage/target/scsi"
)

var (
	errNotOwner = errors.New("the target is not active on this host")
	errNoPath   = errors.New("the initiator has no such path")
	errExpired  = errors.New("the request took too long")
)

// relayed is a request of a standby path at the owner.
type relayed struct {
	*forwardpb.Relayed
	expires time.Time
	info    TargetInfo
	who     san.Principal
	lun     LUN
}

// ServeRelayed executes a request that another host has sent with its Relay, unless the request
// expires before it begins. The owner's description of the target decides about the access.
func (s *Server) ServeRelayed(ctx context.Context, request *forwardpb.Relayed, expires time.Time) *forwardpb.RelayReply {
	r, reply := &relayed{Relayed: request, expires: expires}, &forwardpb.RelayReply{}
	if r.Kind == forwardpb.Relayed_PING {
		return reply
	}
	ctx, cancel := context.WithDeadline(ctx, expires)
	defer cancel()
	var u *unit
	err := r.authorize(ctx, s.cfg.Targets)
	if err == nil {
		u, err = s.openUnit(ctx, r.info.Name, r.lun)
	}
	if err == nil {
		defer s.releaseUnit(u)
		if block.IsDead(u.dev) { // another host may have changed the reservations (ALUAowner)
			u.each((*path).lose)
			s.retireUnit(u)
			err = errNotOwner
		}
	}
	if err == nil {
		err = r.execute(u, reply)
	}
	if err != nil {
		reply.Refusal = strings.ToValidUTF8(err.Error(), "")
	}
	return reply
}

// authorize finds the LUN that the initiator may use.
func (r *relayed) authorize(ctx context.Context, targets Targets) (err error) {
	if r.info, err = targets.Lookup(ctx, r.Target); err != nil || r.info.Standby {
		return cmp.Or(err, errNotOwner)
	}
	name, isid, _ := strings.Cut(r.Port, ",i,0x")
	r.who = r.info.Principal(name, r.Account)
	r.who.AccountID = r.AccountId
	isPort := san.ValidName(name) && len(isid) == hex.EncodedLen(len(SessionInfo{}.ISID))
	isRemote := slices.ContainsFunc(r.info.Portals, func(p Portal) bool { return p.Remote && uint32(p.Tag()) == r.Tag })
	if !isPort || !isRemote || !r.info.Keeps(r.who) || len(r.info.Accounts) > 0 && r.Account == "" {
		return errNoPath
	}
	l, sees := r.info.LUNFor(r.who, int(r.Lun))
	if r.lun = l; !sees || l.Contents != r.File {
		return errNoPath
	}
	return nil
}

// Groups implements scsi.PortGroups.
func (r *relayed) Groups() []scsi.PortGroup { return r.info.PortGroups() }

func (r *relayed) execute(u *unit, reply *forwardpb.RelayReply) error {
	if !time.Now().Before(r.expires) {
		return errExpired
	}
	switch r.Kind {
	case forwardpb.Relayed_COMMAND:
		return r.command(u, reply)
	case forwardpb.Relayed_LOAD_RECOGNITION, forwardpb.Relayed_SAVE_RECOGNITION: // to a host of 0.5, nothing is recorded
	case forwardpb.Relayed_CLEAR_TASKS, forwardpb.Relayed_RESET:
		if r.lun.Observer {
			return errNoPath
		}
		done := make(chan error, 1)
		u.clear(nil, nil, r.Kind == forwardpb.Relayed_RESET, func(err error) { done <- err })
		return <-done
	default:
		return errors.ErrUnsupported
	}
	return nil
}

func (r *relayed) command(u *unit, reply *forwardpb.RelayReply) error {
	port := portOf(r.who, r.Port, r.info.Spelled(), uint16(r.Tag), r.lun)
	port.Groups = r
	c := scsi.Command{Out: r.Data, InMax: int(min(r.MaxIn, block.MaxTransfer))}
	copy(c.CDB[:], r.Cdb)
	result, final := u.lu.Execute(port, c, r.expires)
	if !final {
		return errExpired
	}
	reply.Status, reply.Data, reply.Length = uint32(result.Status), result.In, uint32(result.InLen)
	reply.SenseKey, reply.SenseCode = uint32(result.Key), uint32(result.Code)
	reply.SenseField, reply.SenseInParameters = int32(result.Field), result.InParameters
	return nil
}
