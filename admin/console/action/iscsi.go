package action

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/dhchap"
)

const chapPage = "/targets"

var (
	chapUser      = Field{Name: "user", Kind: Given, Flag: "-u"}
	chapPasswords = []Field{
		{Name: "password", Label: "Password", Kind: Secret, Hint: "12 to 255 bytes. Windows initiators accept at most 16. " +
			"For NVMe, enter a secret from " + dhchap.Generator + "."},
		{Name: "again", Label: "Confirm password", Kind: Secret},
	}
)

var iscsiActions = []*Action{
	{ID: "create-chap", run: putCHAPAccount, Title: "Create a CHAP account", Button: "Create",
		Words: words("iscsi account-create"), Next: chapPage,
		About:  "To require authentication, assign the account to a target. The password cannot be displayed later.",
		Fields: append([]Field{{Name: "user", Label: "Username", Flag: "-u", Example: "esx"}}, chapPasswords...)},
	{ID: "set-chap", run: putCHAPAccount, Title: "Change the password of CHAP account {user}", Button: "Change password",
		Words: words("iscsi account-set"), Next: chapPage, Fields: append([]Field{chapUser}, chapPasswords...),
		About: "Existing sessions stay connected. Initiators need the new password the next time they log in."},
	{ID: "delete-chap", run: deleteCHAPAccount, Title: "Delete CHAP account {user}", Button: "Delete",
		Words: words("iscsi account-delete"), Next: chapPage, Fields: []Field{chapUser}, Destroys: true,
		About: "An account cannot be deleted while a target uses it."},
	{ID: "edit-target", run: editTarget, Title: "Edit {target}", Button: "Save",
		Words: words("iscsi set"), Next: targetPage,
		About: "The target must be stopped to change its addresses or accounts. Removing an initiator ends its sessions.",
		Fields: []Field{target, {Name: "was", Kind: Given, Optional: true, Unlisted: true},
			{Name: "addresses", Label: "Addresses", Flag: "-a", Hint: "Space-separated, each in the form IP[:PORT][,GROUP][@HOST].", List: true},
			{Name: "account", Label: "CHAP account", Flag: "-u", Hint: "Leave empty to disable CHAP.", Optional: true, Clears: true},
			{Name: "mutual", Label: "Mutual CHAP account", Flag: "-m", Hint: "The target uses this account to authenticate to initiators.",
				Optional: true, Clears: true},
			{Name: "initiators", Label: "Allowed initiators", Flag: "-i", Hint: "Space-separated IQNs or NQNs, or none. Leave empty to allow all initiators.",
				Optional: true, Clears: true, List: true},
			{Name: "comment", Label: "Comment", Flag: "--comment", Optional: true, Clears: true}}},
	{ID: "move-target", run: moveTarget, Title: "Move {target} to this console's host", Button: "Move",
		Words: words("iscsi move"), Next: targetPage, Fields: []Field{target}, Destroys: true,
		About: "The target is stopped on its host and started on the host of this console, along with the targets that share its addresses. " +
			"Initiators cannot log in again until you move the target's IP addresses to this host."},
	{ID: "delete-target", run: deleteTarget, Title: "Delete {target}", Button: "Delete",
		Words: words("iscsi delete"), Next: "/targets", Destroys: true,
		About: "The target is deleted with all its LUNs and their data. Existing volumes that were added as LUNs are kept. " +
			"The target must be stopped first. " + finalWithoutTrash,
		Fields: []Field{target,
			{Name: "force", Label: "Delete even if the target is registered on another host", Flag: "--force", Kind: Check, Optional: true}, claimClearing}},
	{ID: "delete-lun", run: deleteLUN, Title: "Remove LUN {lun} from {target}", Button: "Remove",
		Words: words("iscsi lun-del"), Next: targetPage, Fields: []Field{target, {Name: "lun", Kind: Given, Flag: "-l"}, claimClearing}, Destroys: true,
		About: "A volume that was created with the LUN is deleted with all its data. " + finalWithoutTrash + " An existing volume that was added is kept."},
}

func putCHAPAccount(ctx context.Context, t *task) error {
	if t.text("password") != t.text("again") {
		return errPasswordsDiffer
	}
	_, err := t.admin.PutCHAPAccount(ctx, t.text("user"), []byte(t.text("password")), t.Action.ID == "create-chap")
	return t.result(err, "saved CHAP account %s", t.text("user"))
}

func deleteCHAPAccount(ctx context.Context, t *task) error {
	return t.result(t.admin.DeleteCHAPAccount(ctx, t.text("user")), "deleted CHAP account %s", t.text("user"))
}

// targetValues returns a target's settings as the fields of its form. "was" is their checksum.
func targetValues(t views.Target) url.Values {
	addresses := views.Map(t.Portals, views.Portal.Text)
	values := url.Values{"target": {t.IQN}, "addresses": {strings.Join(addresses, " ")}, "account": {t.Account}, "mutual": {t.Mutual},
		"initiators": {strings.Join(t.Initiators, " ")}, "comment": {t.Comment}}
	values.Set("was", fmt.Sprintf("%.8x", sha256.Sum256([]byte(values.Encode()))))
	return values
}

// EditTargetPage returns the address of the form for a target, filled in with its settings.
func EditTargetPage(t views.Target) string { return "/do/edit-target?" + targetValues(t).Encode() }

// editTarget refuses an outdated form, which would silently undo another user's change.
func editTarget(ctx context.Context, t *task) error {
	current, err := t.admin.Target(ctx, t.text("target"))
	if err != nil {
		return err
	}
	old := targetValues(current)
	if was := t.text("was"); was != "" && was != old.Get("was") {
		return admin.Errorf(admin.Refused, "target %s was modified after this form was opened; open the target and edit it again", current.IQN)
	}
	options := admin.SetTargetOptions{Account: new(t.text("account")), Mutual: new(t.text("mutual")), Comment: new(t.text("comment"))}
	if t.text("initiators") != old.Get("initiators") { // otherwise there is no need to wait for the host
		options.Initiators = new(strings.Fields(t.text("initiators")))
	}
	if t.text("addresses") != old.Get("addresses") {
		options.Portals = strings.Fields(t.text("addresses"))
	}
	_, err = t.admin.SetTarget(ctx, current.IQN, options)
	return t.result(err, "updated target %s", current.IQN)
}

func moveTarget(ctx context.Context, t *task) error {
	moved, err := t.admin.MoveTarget(ctx, t.text("target"), targetWait(t))
	return t.result(err, "moved target %s to this console's host", moved.IQN)
}

func deleteTarget(ctx context.Context, t *task) error {
	plan, err := t.admin.PlanDeleteTarget(ctx, t.text("target"))
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	plan.Force = t.text("force") != ""
	return t.result(t.admin.DeleteTarget(t.clearingClaims(ctx), plan), "deleted target %s", plan.Name)
}

func deleteLUN(ctx context.Context, t *task) error {
	number, err := t.number("lun", 32)
	if err != nil {
		return err
	}
	plan, err := t.admin.PlanDeleteLUN(ctx, t.text("target"), uint32(number))
	if err != nil {
		return err
	}
	var lines []string
	if plan.Force { // initiators will lose the disk
		lines = views.Map(plan.Target.Sessions, func(s views.Session) string {
			return views.Printable(fmt.Sprintf("Initiator %s is connected from %s.", s.Initiator, s.Address))
		})
	}
	if err := t.confirm(ctx, prompt(strings.Join(append(lines, plan.Question()), "\n")), nil); err != nil {
		return err
	}
	_, err = t.admin.DeleteLUN(t.clearingClaims(ctx), plan)
	return t.result(err, "removed LUN %d from %s", number, plan.Name)
}
