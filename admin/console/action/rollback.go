package action

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/nvmeterms"
)

// lunTimeout limits each change of a LUN's state. Stopping the dialog does not interrupt those.
const lunTimeout = 2 * time.Minute

// rollback is the plan of a rollback, with the LUN that the volume may be.
type rollback struct {
	*admin.RollbackPlan
	stale      []string      // clients that hold data from before an earlier rollback
	target     *views.Target // nil: the volume is not a LUN
	lun        views.LUN
	initiators []string // that are logged in and see the LUN
}

func planRollback(ctx context.Context, c *admin.Client, snapshot string) (r rollback, err error) {
	if r.RollbackPlan, err = c.PlanRollback(ctx, snapshot); err != nil {
		return r, err
	}
	claims, err := c.Claims(ctx, r.Snapshot.Volume)
	if err != nil && admin.CodeOf(err) != admin.Refused { // old metadata servers list none
		return r, err
	}
	for _, claim := range claims {
		if claim.State != views.ClaimCurrent && !slices.Contains(r.stale, claim.Client) {
			r.stale = append(r.stale, claim.Client)
		}
	}
	targets, err := c.Targets(ctx)
	if r.target, r.lun = lunOf(targets, r.Snapshot.Volume); r.target == nil {
		return r, err
	}
	r.initiators, err = initiatorsOf(ctx, c, r.target.IQN, r.lun)
	return r, err
}

// initiatorsOf returns the initiators that are logged in to a target and admitted to a LUN.
func initiatorsOf(ctx context.Context, c *admin.Client, target string, lun views.LUN) (names []string, err error) {
	var groups []views.HostGroup
	sessions, err := c.TargetSessions(ctx, target)
	if err == nil && !lun.IsOpen() {
		groups, err = c.HostGroups(ctx, "")
	}
	for _, s := range sessions {
		if admits(lun, groups, strings.ToLower(s.Initiator)) {
			names = append(names, s.Initiator)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// staysOffline reports whether an administrator has taken a LUN offline, rather than a rollback.
func staysOffline(lun views.LUN) bool { return lun.Offline && !lun.Temporary }

// isServed reports whether the volume is a LUN that must be taken offline first.
func (r rollback) isServed() bool {
	return r.target != nil && !staysOffline(r.lun) && r.target.State != "stopped" && r.target.Registered
}

// Question has a paragraph for each consequence of the rollback.
func (r rollback) Question() string {
	plan := *r.RollbackPlan // connected initiators get a paragraph of their own
	plan.Claims = slices.DeleteFunc(slices.Clone(plan.Claims), func(c views.Claim) bool { return slices.Contains(r.initiators, c.Client) })
	lines := []string{plan.Question()}
	if r.isServed() {
		lines = append(lines, fmt.Sprintf("LUN %d of %s is taken offline for the rollback, and then brought back online.", r.lun.Number, r.target.IQN))
	} else if staysOffline(r.lun) {
		lines = append(lines, fmt.Sprintf("LUN %d of %s stays offline.", r.lun.Number, r.target.IQN))
	}
	if n := len(r.initiators); n > 0 {
		effect := " {is|are} connected, and will get I/O errors on this LUN until {it logs|they log} out and in again."
		if r.target.IsSubsystem() {
			effect = " {is|are} connected. Linux removes the device and adds a new one, so unmount it first."
		}
		lines = append(lines, english.Capital(english.Names("initiator", r.initiators, n))+english.Agree(n, effect))
	}
	if n := len(r.stale); n > 0 {
		lines = append(lines, english.Capital(english.Names("client", r.stale, n))+
			english.Agree(n, " {has a stale claim|have stale claims} to earlier data, and will still be refused."))
	}
	return nvmeterms.Message(strings.Join(views.Map(lines, views.Printable), "\n\n"))
}

// checksum includes the identities, since a name may have passed to another volume or snapshot.
func (r rollback) checksum() string { return checksum(r.Question(), r.Snapshot.UUID, r.Volume.ID) }

func prepareRollback(ctx context.Context, c *admin.Client, f *Form) error {
	for _, name := range []string{"plan", "target", "lun"} {
		f.Values.Set(name, "")
	}
	r, err := planRollback(ctx, c, f.Values.Get(snapshot.Name))
	if err != nil {
		return err
	}
	f.Plan = r.Question()
	f.Values.Set("plan", r.checksum())
	if r.isServed() {
		f.Values.Set("target", r.target.IQN)
		f.Values.Set("lun", fmt.Sprint(r.lun.Number))
	}
	if len(r.initiators) > 0 || len(r.Claims)+len(r.stale) == 0 {
		f.omit(claimClearing.Name)
	}
	return nil
}

func rollbackCommands(a *Action, values url.Values) [][]string {
	if values.Get("target") == "" {
		return [][]string{a.Args(values)}
	}
	set := []string{"iscsi", "lun-set", "-t", values.Get("target"), "-l", values.Get("lun")}
	return [][]string{append(slices.Clip(set), "--offline"), a.Args(values), append(slices.Clip(set), "--online")}
}

// rollBack asks only if the form has not shown the present plan.
func rollBack(ctx context.Context, t *task) error {
	r, err := planRollback(ctx, t.admin, t.text(snapshot.Name))
	if err != nil || t.text("plan") != r.checksum() {
		err = t.confirm(ctx, r, err)
	}
	switch {
	case err != nil:
		return err
	case !r.isServed():
		return r.apply(ctx, t)
	}
	if err = r.takeOffline(ctx, t); admin.CodeOf(err) == admin.Refused { // after other errors, the change may have been stored
		return err
	}
	if err == nil {
		err = r.apply(ctx, t)
	}
	return errors.Join(err, r.bringOnline(ctx, t))
}

// apply rolls the volume back. It keeps the claims while an initiator is logged in, because the
// user has vouched only for clients that lost their connection.
func (r rollback) apply(ctx context.Context, t *task) error {
	clearing := t.text(claimClearing.Name) != ""
	if clearing && r.target != nil {
		connected, err := initiatorsOf(ctx, t.admin, r.target.IQN, r.lun)
		if err != nil {
			return err
		}
		if clearing = len(connected) == 0; !clearing {
			t.say("warning: no claims are cleared, because initiator %s is connected", connected[0])
		}
	}
	t.progress("rolling back %s", r.Snapshot.Volume)
	_, err := t.admin.Rollback(admin.ClearingClaims(ctx, clearing), r.RollbackPlan)
	return t.result(err, "rolled back %s to %s", r.Snapshot.Volume, r.Snapshot.At())
}

// takeOffline waits for its answer, so that the request cannot take effect after bringOnline.
func (r rollback) takeOffline(ctx context.Context, t *task) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lunTimeout)
	defer cancel()
	t.progress("taking LUN %d offline", r.lun.Number)
	o := admin.SetLUNOptions{Offline: new(true), Temporary: true, Revision: r.target.Revision}
	_, err := t.admin.SetLUN(ctx, r.target.IQN, r.lun.Number, o)
	return err
}

func (r rollback) bringOnline(ctx context.Context, t *task) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lunTimeout)
	defer cancel()
	t.progress("bringing LUN %d online", r.lun.Number)
	now, err := t.admin.Target(ctx, r.target.IQN)
	if _, lun := lunOf([]views.Target{now}, r.lun.Volume); err == nil {
		if !lun.Offline || lun.Number != r.lun.Number { // it was not taken offline, or another user has changed it
			return nil
		}
		now, err = t.admin.SetLUN(ctx, now.IQN, lun.Number, admin.SetLUNOptions{Offline: new(false), Temporary: true})
	}
	switch _, lun := lunOf([]views.Target{now}, r.lun.Volume); {
	case err != nil:
		return fmt.Errorf("LUN %d of %s may still be offline; the cluster brings it online within a minute: %w", r.lun.Number, r.target.IQN, err)
	case lun.Offline:
		return t.result(nil, "LUN %d of %s stays offline, because another user has taken it offline", r.lun.Number, now.IQN)
	}
	return t.result(nil, "LUN %d of %s is online again", r.lun.Number, now.IQN)
}
