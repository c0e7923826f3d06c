package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/targetpb"
	"pstorage/target/iscsi"
)

// explainNamed is Explain for the services whose errors name their subject.
func (c *Client) explainNamed(what string, err error) error {
	s, answered := status.FromError(err)
	if err == nil || !answered && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	switch s.Code() {
	case codes.NotFound:
		return reword(err, NotFound, "%s", serverMessage(err))
	case codes.AlreadyExists:
		return reword(err, Exists, "%s", serverMessage(err))
	case codes.FailedPrecondition, codes.PermissionDenied:
		if !isChanged(err) {
			return reword(err, Refused, "%s", serverMessage(err))
		}
	}
	return c.Explain(what, err)
}

// callTargets sends one request to the registry of targets, and explains its error.
func callTargets[R, T any](ctx context.Context, c *Client, what string, method rpc[targetpb.TargetsClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(conn.Targets, ctx, request)
		switch status.Code(err) {
		case codes.InvalidArgument:
			return reword(err, Invalid, "%s", stripSubject("", serverMessage(err)))
		case codes.Aborted:
			return Errorf(Refused, "%s: another user changed it in the meantime; review the change and try again", what)
		}
		return c.explainNamed(what, err)
	})
	return reply, err
}

// IQN returns the full name of a target. All operations accept the name of an iSCSI target without
// its prefix. A target that is named by an NQN is an NVMe subsystem.
func IQN(name string) (string, error) {
	switch head, _, _ := strings.Cut(name, "."); {
	case name == "":
		return "", Errorf(Invalid, "a target name is required (for example, -t %stest1)", iscsi.DefaultPrefix)
	case head == "iqn" || head == "eui" || head == "naa" || nqn.Is(name):
		return name, nil
	}
	return iscsi.DefaultPrefix + name, nil
}

// onTarget calls f with a target's full name, and returns its result as this host sees it.
func (c *Client) onTarget(name string, f func(iqn string, host Host) (*targetpb.Target, error)) (view views.Target, err error) {
	if name, err = IQN(name); err != nil {
		return view, err
	}
	host, err := c.ThisHost()
	if err != nil {
		return view, err
	}
	t, err := f(name, host)
	if nqn.Is(name) {
		err = nvmeterms.Error(err)
	}
	if err != nil {
		return view, err
	}
	return views.NewTarget(t, host.As(t)), nil
}

// findTarget returns a target, and the hosts that may not serve targets.
func (c *Client) findTarget(ctx context.Context, what, iqn string, sessions bool) (*targetpb.Target, []*targetpb.RefusedHost, error) {
	request := &targetpb.ListTargetsRequest{Name: iqn, Sessions: sessions, KnowsMasks: true}
	reply, err := callTargets(ctx, c, what+" "+iqn, targetpb.TargetsClient.ListTargets, request)
	if err == nil && len(reply.GetTargets()) != 1 {
		err = Errorf(NotFound, "target %s does not exist; run %q to list the targets", iqn, listCommand(iqn))
	}
	if err != nil {
		return nil, reply.GetRefused(), err
	}
	return reply.Targets[0], reply.Refused, nil
}

func listCommand(target string) string {
	if nqn.Is(target) {
		return "pstorage nvme list"
	}
	return "pstorage-iscsi list"
}

// Targets returns all iSCSI targets and NVMe subsystems, without their sessions.
func (c *Client) Targets(ctx context.Context) ([]views.Target, error) {
	host, err := c.ThisHost()
	if err != nil {
		return nil, err
	}
	reply, err := callTargets(ctx, c, "list targets", targetpb.TargetsClient.ListTargets, &targetpb.ListTargetsRequest{})
	c.warnOfRefused(reply.GetRefused())
	return views.NewTargets(reply.GetTargets(), host.As), err
}

// Target returns one iSCSI target with its sessions.
func (c *Client) Target(ctx context.Context, name string) (views.Target, error) {
	return c.onTarget(name, func(iqn string, _ Host) (*targetpb.Target, error) {
		t, refused, err := c.findTarget(ctx, "target", iqn, true)
		c.warnOfRefused(refused)
		return t, err
	})
}

// TargetSessions returns the initiators that are logged in to a target.
func (c *Client) TargetSessions(ctx context.Context, name string) ([]views.Session, error) {
	iqn, err := IQN(name)
	if err != nil {
		return nil, err
	}
	t, _, err := c.findTarget(ctx, "sessions of", iqn, true)
	return append([]views.Session{}, views.NewTarget(t, "").Sessions...), err
}

// CreateTargetOptions describe a new target.
type CreateTargetOptions struct {
	// Portals are IP[:PORT][,GROUP]; the name of a front network may replace IP. The default is
	// this host's address in each front network. With @HOST after each, they are fixed addresses of
	// those hosts, and the paths through one host at a time are active.
	Portals    []string
	Initiators []string // names of the initiators that may log in; empty: all; iscsi.NoInitiator alone: none
	Account    string   // CHAP account that initiators authenticate with
	Mutual     string   // CHAP account that the target authenticates with
	Comment    string
}

// CreateTarget creates a stopped target without LUNs, and registers it on this host. A target that
// shares a moving address with others is registered on their host.
func (c *Client) CreateTarget(ctx context.Context, name string, o CreateTargetOptions) (views.Target, error) {
	if name == "" {
		return views.Target{}, Errorf(Invalid, "a target name is required (-n NAME)")
	}
	if short, is := strings.CutPrefix(name, nqn.Prefix); is && strings.HasPrefix(short, "iqn.") {
		return views.Target{}, Errorf(Invalid, "%s is an iSCSI name; give an NVMe subsystem a short name or an NQN", short)
	}
	return c.onTarget(name, func(iqn string, host Host) (_ *targetpb.Target, err error) {
		request := &targetpb.CreateTargetRequest{Name: iqn, Account: o.Account, Mutual: o.Mutual, Comment: o.Comment,
			Host: host.Name, HostId: host.ID, Boot: host.Boot}
		if request.Portals, err = c.portals(ctx, o.Portals); err != nil {
			return nil, err
		}
		request.Initiators, err = parseInitiators(o.Initiators)
		if err = cmp.Or(err, checkProtocol(iqn, request.Initiators)); err != nil {
			return nil, err
		}
		return callTargets(ctx, c, "create target "+name, targetpb.TargetsClient.CreateTarget, request)
	})
}

// SetTargetOptions are changes of the fields of CreateTargetOptions. A nil field changes nothing.
type SetTargetOptions struct {
	Portals                  []string
	Initiators               *[]string
	Account, Mutual, Comment *string
	States                   []string // GROUP=STATE of portal groups, with a state of views.GroupStates

	// AddInitiators and RemoveInitiators edit the list of allowed initiators in one step. Removing
	// the last initiator admits none.
	AddInitiators, RemoveInitiators []string
	// Wait limits the wait for the target's host to apply a change of initiators; 0:
	// DefaultTargetWait.
	Wait time.Duration
	// Revision is that of the target as the caller has seen it. If the target has changed since, the
	// error has the code Refused. 0 accepts any revision.
	Revision uint64
}

func (o *SetTargetOptions) changesInitiators() bool {
	return o.Initiators != nil || len(o.AddInitiators)+len(o.RemoveInitiators) > 0
}

// setInitiators copies the changes of the allowed initiators into a request.
func (c *Client) setInitiators(ctx context.Context, r *targetpb.SetTargetRequest, o *SetTargetOptions) (err error) {
	if o.Initiators != nil {
		r.Initiators = &targetpb.InitiatorList{}
		if r.Initiators.Names, err = parseInitiators(*o.Initiators); err != nil {
			return err
		}
	}
	if len(o.AddInitiators)+len(o.RemoveInitiators) == 0 {
		return nil
	}
	if o.Initiators != nil {
		return Errorf(Invalid, "either replace the list of initiators, or add and remove single initiators")
	}
	if r.AddInitiators, err = parseNamedInitiators(o.AddInitiators); err != nil {
		return err
	}
	if r.RemoveInitiators, err = parseNamedInitiators(o.RemoveInitiators); err != nil {
		return err
	}
	return nil
}

// warnOfUnlisted warns of initiators to remove that the target does not list. A mistyped name would
// otherwise look like a successful removal. It is no error, so that a removal can be repeated.
func (c *Client) warnOfUnlisted(ctx context.Context, iqn string, remove []string) error {
	if len(remove) == 0 {
		return nil
	}
	t, _, err := c.findTarget(ctx, "target", iqn, false)
	allowed := t.GetInitiators()
	for _, name := range remove {
		if len(allowed) > 0 && !slices.ContainsFunc(allowed, func(a string) bool { return strings.EqualFold(a, name) }) {
			c.notify(Warning, "initiator %s is not on the list of target %s, which allows %s", name, iqn, strings.Join(allowed, ", "))
		}
	}
	return err
}

// SetTarget changes a target. Its accounts, and portals that name no host, can change only while it
// is stopped.
//
// After a change of initiators it returns when those that were removed can no longer write. If the
// target's host does not confirm that in time, the change stays stored and the error is
// Unavailable.
func (c *Client) SetTarget(ctx context.Context, name string, o SetTargetOptions) (view views.Target, err error) {
	request := &targetpb.SetTargetRequest{Account: o.Account, Mutual: o.Mutual, Comment: o.Comment, Revision: o.Revision}
	if len(o.Portals) > 0 {
		if request.Portals, err = c.portals(ctx, o.Portals); err != nil {
			return view, err
		}
	}
	if err := c.setInitiators(ctx, request, &o); err != nil {
		return view, err
	}
	if len(o.Portals)+len(o.States) == 0 && !o.changesInitiators() && cmp.Or(o.Account, o.Mutual, o.Comment) == nil {
		return view, Errorf(Invalid, "nothing to change: specify addresses, accounts, initiators, a portal group state or a comment")
	}
	return c.onTarget(name, func(iqn string, _ Host) (*targetpb.Target, error) {
		if err := checkProtocol(iqn, slices.Concat(request.Initiators.GetNames(), request.AddInitiators)); err != nil {
			return nil, err
		}
		if request.Name = iqn; len(o.States) > 0 {
			now, _, err := c.findTarget(ctx, "target", iqn, false)
			if err != nil {
				return nil, err
			}
			request.Revision = cmp.Or(o.Revision, now.GetRevision())
			if request.Groups, err = groupStates(now, o.States); err != nil {
				return nil, err
			}
		}
		if err := c.warnOfUnlisted(ctx, iqn, request.RemoveInitiators); err != nil {
			return nil, err
		}
		t, err := callTargets(ctx, c, "target "+iqn, targetpb.TargetsClient.SetTarget, request)
		if err != nil || !o.changesInitiators() {
			return t, err
		}
		return c.awaitEnforced(ctx, t, cmp.Or(o.Wait, DefaultTargetWait), "the list of initiators was saved", "removed initiators may still write")
	})
}

// groupStates returns a target's portal groups with the changes applied.
func groupStates(t *targetpb.Target, changes []string) (*targetpb.GroupList, error) {
	groups := slices.Clone(t.GetGroups())
	for _, text := range changes {
		group, word, _ := strings.Cut(text, "=")
		id, err := strconv.ParseUint(group, 10, 16)
		state := slices.Index(views.GroupStates, word)
		if err != nil || state < 0 {
			return nil, Errorf(Invalid, "invalid portal group state %q: use GROUP=STATE, where STATE is one of %s", text, strings.Join(views.GroupStates, ", "))
		}
		next := &targetpb.Group{Id: uint32(id), State: uint32(state)}
		if i := slices.IndexFunc(groups, func(g *targetpb.Group) bool { return g.GetId() == next.Id }); i >= 0 {
			next.Preferred = groups[i].GetPreferred()
			groups = slices.Delete(groups, i, i+1)
		}
		groups = append(groups, next)
	}
	return &targetpb.GroupList{Groups: groups}, nil
}

// DeleteTargetPlan describes the deletion of a target. A plan that has only a name deletes the
// target whatever it holds.
type DeleteTargetPlan struct {
	Name     string
	LUNs     []views.LUN // deleted with their data, except those that are kept
	Revision uint64      // of the target when it was planned; 0: any
	Force    bool        // delete it even if it is registered on another host
	ToTrash  bool        // all volumes that are deleted go to the trash
}

// PlanDeleteTarget returns what DeleteTarget would delete.
func (c *Client) PlanDeleteTarget(ctx context.Context, name string) (*DeleteTargetPlan, error) {
	iqn, err := IQN(name)
	if err != nil {
		return nil, err
	}
	t, _, err := c.findTarget(ctx, "target", iqn, false)
	if err != nil {
		return nil, err
	}
	luns := views.NewTarget(t, "").LUNs
	return &DeleteTargetPlan{Name: iqn, LUNs: luns, Revision: t.GetRevision(), ToTrash: c.goToTrash(ctx, luns)}, nil
}

// Question returns what to ask before the deletion; empty: no data is lost.
func (p *DeleteTargetPlan) Question() string {
	lost := slices.DeleteFunc(slices.Clone(p.LUNs), func(l views.LUN) bool { return l.Kept })
	if len(lost) == 0 {
		return ""
	}
	question := fmt.Sprintf("Delete target %s with %s and all its data?", p.Name, lunsText(lost...))
	if p.ToTrash {
		question = fmt.Sprintf("Delete target %s with %s, and move its data to the trash?", p.Name, lunsText(lost...))
	}
	if len(lost) < len(p.LUNs) {
		question += " The volumes of its other LUNs are kept."
	}
	return question
}

// DeleteTarget deletes a stopped target with its LUNs. The volumes of kept LUNs stay.
func (c *Client) DeleteTarget(ctx context.Context, p *DeleteTargetPlan) error {
	if p == nil {
		return errNoPlan
	}
	_, err := c.onTarget(p.Name, func(iqn string, host Host) (*targetpb.Target, error) {
		before, _, err := c.findTarget(ctx, "target", iqn, false)
		if CodeOf(err) == Unavailable { // the deletion reports other errors, unless it is a repeat
			return nil, err
		}
		return nil, invalidating(ctx, c, lunClaims(iqn, before.GetLuns()...), func() error {
			_, err := callTargets(ctx, c, "target "+iqn, targetpb.TargetsClient.DeleteTarget,
				&targetpb.DeleteTargetRequest{Name: iqn, Revision: p.Revision, Force: p.Force, Host: host.Name, HostId: host.ID, Boot: host.Boot})
			return err
		})
	})
	return err
}
