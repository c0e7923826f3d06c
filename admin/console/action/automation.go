package action

import (
	"context"

	"pstorage/admin"
)

var automationActions = []*Action{
	{ID: "create-token", run: createToken, Title: "Create an API token", Button: "Create",
		Words: words("api-token create"), Next: "/tokens",
		About: "A program sends the token to authenticate to the REST API. The token is shown only once.",
		Fields: []Field{
			{Name: "name", Label: "Name", Example: "terraform"},
			{Name: "role", Label: "Role", Flag: "--role", Kind: Choice, Default: admin.RoleViewer,
				Choices: []string{admin.RoleViewer, admin.RoleProvisioner, admin.RoleAdmin},
				Hint:    "A viewer has read-only access. A provisioner can also manage volumes and snapshots. An admin can use the whole API."},
			{Name: "directory", Label: "Directory", Flag: "--directory", Optional: true, Hint: "Confines the token to this directory and its contents."},
			{Name: "expires", Label: "Expires after", Flag: "--expires", Optional: true, Example: "90d", Hint: "Leave empty for a token that does not expire."},
		}},
	{ID: "revoke-token", run: revokeToken, Title: "Revoke API token {token}", Button: "Revoke",
		Words: words("api-token revoke"), Next: "/tokens", Fields: []Field{{Name: "token", Kind: Given}}, Destroys: true,
		About: "Programs that use the token lose access immediately."},
	{ID: "set-tenant-limits", run: setTenantLimits, Title: "Set the tenant limits of {directory}", Button: "Set",
		Words: words("quota"), Next: "/tokens",
		About: "The limits restrict the tokens that are confined to this directory. Enter an amount, none or inherit. An empty field changes nothing.",
		Fields: []Field{
			{Name: "directory", Kind: Given},
			{Name: "snapshot_space", Label: "Snapshot space", Flag: "--snapshot-space", Optional: true, Example: "4T"},
			{Name: "snapshots", Label: "Snapshots", Flag: "--snapshots", Optional: true},
			{Name: "volumes", Label: "Volumes and directories", Flag: "--volumes", Optional: true},
			{Name: "exports", Label: "NBD exports", Flag: "--exports", Optional: true},
			{Name: "tasks", Label: "Unfinished tasks", Flag: "--tasks", Optional: true},
		}},
	{ID: "cancel-task", run: cancelTask, Title: "Cancel task {task}", Button: "Cancel task",
		Words: words("task cancel"), Next: "/tasks", Fields: []Field{{Name: "task", Kind: Given}},
		About: "A volume that was being flattened remains a clone. A volume that was being restored remains incomplete."},
}

func createToken(ctx context.Context, t *task) error {
	lifetime, err := admin.ParseLifetime(t.text("expires"))
	if err != nil {
		return err
	}
	secret, token, err := t.admin.CreateAPIToken(ctx, t.text("name"),
		admin.APITokenOptions{Role: t.text("role"), Directory: t.text("directory"), Lifetime: lifetime})
	t.dialog.secret.Store(&secret)
	return t.result(err, "created API token %s with the role %s", token.Name, token.Role)
}

// TakeSecret returns the API token or the join command that the dialog has created, but only once.
// It is not part of the dialog's state, which stays on display.
func (d *Dialog) TakeSecret() string {
	if secret := d.secret.Swap(nil); secret != nil {
		return *secret
	}
	return ""
}

func revokeToken(ctx context.Context, t *task) error {
	return t.result(t.admin.RevokeAPIToken(ctx, t.text("token")), "revoked API token %s", t.text("token"))
}

func setTenantLimits(ctx context.Context, t *task) error {
	var change admin.TenantLimitChange
	for _, resource := range []string{"snapshot_space", "snapshots", "volumes", "exports", "tasks"} {
		if text := t.text(resource); text != "" {
			if err := change.Add(resource, text); err != nil {
				return err
			}
		}
	}
	_, err := t.admin.SetTenantLimits(ctx, t.text("directory"), change)
	return t.result(err, "set the tenant limits of %s", t.text("directory"))
}

func cancelTask(ctx context.Context, t *task) error {
	task, err := t.admin.CancelTask(ctx, t.text("task"))
	return t.result(err, "%s", task.Outcome())
}
