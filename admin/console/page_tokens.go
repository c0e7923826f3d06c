package console

import (
	"context"
	"net/http"

	"pstorage/admin/views"
)

type tokensData struct {
	Tokens listing[views.APIToken]
	Secret string // of the token that the user has just created
}

// takeSecret returns the secret of the dialog that has led to a page, once. A page that shows it
// must not update itself, since the secret cannot be fetched again.
func (c *Console) takeSecret(p *page) string {
	shown := p.User.IsAdmin() && p.request.Method == http.MethodGet && p.request.Header.Get(liveHeader) == ""
	if dialog := c.dialogs.Find(p.User.Name, p.Query.Get("done")); dialog != nil && shown {
		return dialog.TakeSecret()
	}
	return ""
}

func (c *Console) tokens(p *page) {
	var data tokensData
	problem := p.ask(func(ctx context.Context) error {
		all, err := c.cluster.APITokens(ctx)
		data.Tokens = paged(p, all, pageRows, "page")
		return err
	})
	data.Tokens.Problem = problem
	data.Secret = c.takeSecret(p)
	p.Section, p.Live = "tokens", data.Secret == ""
	p.render(http.StatusOK, "tokens", "API tokens", data)
}
