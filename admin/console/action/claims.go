package action

import (
	"context"

	"pstorage/admin"
)

var claimClearing = Field{Name: "clear-claims", Label: "Clients that lost their connection have stopped", Flag: "--clear-claims", Kind: Check,
	Optional: true, Hint: "Otherwise, they are refused when they reconnect, because they may still hold the old data."}

// clearingClaims applies the field claimClearing.
func (t *task) clearingClaims(ctx context.Context) context.Context {
	return admin.ClearingClaims(ctx, t.text(claimClearing.Name) != "")
}

func listClaims(ctx context.Context, t *task) error {
	all, err := t.admin.Claims(ctx, t.text("name"))
	for _, c := range all {
		t.say("%s: %s client %s, %s", c.Name, c.Protocol, c.Client, c.State)
	}
	if err == nil && len(all) == 0 {
		t.say("no client has a claim")
	}
	return err
}

func clearClaims(ctx context.Context, t *task) error {
	_, err := t.admin.ClearClaims(ctx, t.text("name"), t.text("client"))
	return t.result(err, "cleared the claims of %s to %s", t.text("client"), t.text("name"))
}
