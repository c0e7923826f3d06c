package api

import (
	"context"
	"time"

	"pstorage/admin/views"
)

// chapCollection is the only one whose requests have passwords.
const chapCollection = "chap-accounts"

// CHAPAccount authenticates initiators or targets. No response has its password.
type CHAPAccount struct {
	Name    string    `json:"name"`
	Targets []string  `json:"targets" doc:"The IQNs and NQNs of the targets that use it."`
	Changed time.Time `json:"changed_at,omitzero"`
}

func newCHAPAccount(a views.Account) CHAPAccount { return CHAPAccount{a.User, a.Targets, a.ChangedAt} }

// CHAPAccountPath names a CHAP account in a URL.
type CHAPAccountPath struct {
	Account string `path:"account" doc:"A name."`
}

// UpdateCHAPAccountRequest has the password for later logins. Sessions stay connected.
type UpdateCHAPAccountRequest struct {
	Password string `json:"password" format:"password" doc:"12 to 255 bytes, at most 16 for Windows, or a DH-HMAC-CHAP secret. It cannot be read back."`
}

// CreateCHAPAccountRequest describes a new CHAP account.
type CreateCHAPAccountRequest struct {
	Name string `json:"name" minLength:"1"`
	UpdateCHAPAccountRequest
}

func (c *caller) listCHAPAccounts(ctx context.Context, in *struct{ Paging }) (*reply[Page[CHAPAccount]], error) {
	all, err := c.admin.CHAPAccounts(ctx, "")
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newCHAPAccount), in.Paging, func(a CHAPAccount) string { return a.Name })
}

func (c *caller) getCHAPAccount(ctx context.Context, in *struct{ CHAPAccountPath }) (*reply[CHAPAccount], error) {
	found, err := c.admin.CHAPAccounts(ctx, in.Account)
	if err != nil {
		return nil, missing(err, "CHAP account", in.Account)
	}
	return &reply[CHAPAccount]{newCHAPAccount(found[0])}, nil
}

func (c *caller) createCHAPAccount(ctx context.Context, in *body[CreateCHAPAccountRequest]) (*located[CHAPAccount], error) {
	a, err := c.admin.PutCHAPAccount(ctx, in.Body.Name, []byte(in.Body.Password), true)
	return &located[CHAPAccount]{location(chapCollection, a.User), newCHAPAccount(a)}, err
}

func (c *caller) updateCHAPAccount(ctx context.Context, in *struct {
	CHAPAccountPath
	Body UpdateCHAPAccountRequest
}) (*reply[CHAPAccount], error) {
	a, err := c.admin.PutCHAPAccount(ctx, in.Account, []byte(in.Body.Password), false)
	return &reply[CHAPAccount]{newCHAPAccount(a)}, missing(err, "CHAP account", in.Account)
}

func (c *caller) deleteCHAPAccount(ctx context.Context, in *struct{ CHAPAccountPath }) (*struct{}, error) {
	return nil, missing(c.admin.DeleteCHAPAccount(ctx, in.Account), "CHAP account", in.Account)
}
