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

// tokens lists the API tokens. A page that shows a new secret does not update itself, since the
// secret cannot be fetched again.
func (c *Console) tokens(p *page) {
	var data tokensData
	problem := p.ask(func(ctx context.Context) error {
		all, err := c.cluster.APITokens(ctx)
		data.Tokens = paged(p, all, pageRows, "page")
		return err
	})
	data.Tokens.Problem = problem
	shown := p.request.Method == http.MethodGet && p.request.Header.Get(liveHeader) == ""
	if dialog := c.dialogs.Find(p.User.Name, p.Query.Get("done")); dialog != nil && shown {
		data.Secret = dialog.TakeSecret()
	}
	p.Section, p.Live = "tokens", data.Secret == ""
	p.render(http.StatusOK, "tokens", "API tokens", data)
}
