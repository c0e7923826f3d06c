package action

import (
	"context"

	"pstorage/admin"
)

var (
	account = Field{Name: "account", Kind: Given}
	role    = Field{Name: "role", Label: "Role", Flag: "--role", Kind: Choice, Choices: []string{"admin", "viewer"},
		Hint: "An admin has full access. A viewer has read-only access."}
	passwords = []Field{
		{Name: "password", Label: "Password", Kind: Secret, Hint: "At least 10 characters."},
		{Name: "again", Label: "Confirm password", Kind: Secret},
	}
)

var accountActions = []*Action{
	{ID: "create-account", run: createAccount, Title: "Create an account", Button: "Create",
		Words: words("console account-create"), Next: "/accounts",
		About:  "The account is valid on the console of every metadata server in the cluster.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "anna"}, withDefault(role, "admin")}, passwords...)},
	{ID: "set-password", run: setPassword, Title: "Change the password of {account}", Button: "Change password",
		Words: words("console account-set"), Next: "/accounts",
		About: "The account is signed out of all sessions.", Fields: append([]Field{account}, passwords...)},
	{ID: "set-role", run: setRole, Title: "Change the role of {account}", Button: "Change role",
		Words: words("console account-set"), Next: "/accounts",
		About: "The new role takes effect immediately.", Fields: []Field{account, role}},
	{ID: "delete-account", run: deleteAccount, Title: "Delete account {account}", Button: "Delete",
		Words: words("console account-delete"), Next: "/accounts", Fields: []Field{account}, Destroys: true,
		About: "The account is signed out of all sessions."},
}

var errPasswordsDiffer = admin.Errorf(admin.Invalid, "the passwords do not match")

func createAccount(ctx context.Context, t *task) error {
	if t.text("password") != t.text("again") {
		return errPasswordsDiffer
	}
	a, err := t.admin.CreateConsoleAccount(ctx, t.text("name"), t.text("role"), t.text("password"))
	return t.result(err, "%s can sign in as %s", a.Name, a.Role)
}

func setPassword(ctx context.Context, t *task) error {
	if t.text("password") != t.text("again") {
		return errPasswordsDiffer
	}
	a, err := t.admin.SetConsolePassword(ctx, t.text("account"), t.text("password"))
	return t.result(err, "%s can sign in as %s", a.Name, a.Role)
}

func setRole(ctx context.Context, t *task) error {
	a, err := t.admin.SetConsoleRole(ctx, t.text("account"), t.text("role"))
	return t.result(err, "%s can sign in as %s", a.Name, a.Role)
}

func deleteAccount(ctx context.Context, t *task) error {
	return t.result(t.admin.DeleteConsoleAccount(ctx, t.text("account")), "deleted account %s", t.text("account"))
}
