package console

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"pstorage/admin"
	"pstorage/admin/console/signin"
	"pstorage/internal/english"
	"pstorage/internal/retry"
)

// accountPollInterval is how often the console checks whether its server has a new password yet.
const accountPollInterval = 20 * time.Millisecond

// forAccounts serves a page to users of either role who signed in with a password.
func (c *Console) forAccounts(serve func(*page)) func(*page) {
	return c.forViewers(func(p *page) {
		if p.User.ByLink() {
			p.refuse(http.StatusForbidden, "No account", "You signed in with a link, so you have no password. Use the Accounts page to manage accounts.")
			return
		}
		serve(p)
	})
}

func showPassword(p *page, code int, problem string) {
	p.render(code, "password", "Change password", problem)
}

func (c *Console) passwordPage(p *page) { showPassword(p, http.StatusOK, "") }

func (c *Console) changePassword(p *page) {
	r, name := p.request, p.User.Name
	password := r.PostFormValue("password")
	if password != r.PostFormValue("again") {
		showPassword(p, http.StatusUnprocessableEntity, "The new passwords do not match.")
		return
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // that of a TCP connection
	err := c.gate.Verify(r.Context(), name, r.PostFormValue("current"), from.Addr())
	if limited, ok := errors.AsType[*signin.WaitError](err); ok {
		showPassword(p, http.StatusTooManyRequests, tooManyAttempts(limited))
		return
	}
	if err != nil {
		p.log.Warn("console password change refused", "user", name, "from", from.Addr())
		showPassword(p, http.StatusForbidden, "The current password is incorrect.")
		return
	}
	if err := c.storePassword(r.Context(), name, password); err != nil {
		showPassword(p, http.StatusUnprocessableEntity, english.Sentence(err.Error()))
		return
	}
	// The change has ended all of the account's sessions, so this browser needs a new one.
	token, err := c.gate.SignIn(r.Context(), name, password, from.Addr())
	if err != nil {
		c.showSignIn(p, http.StatusOK, signInData{Name: name, Next: "/", Notice: "Your password has been changed. Sign in again to continue."})
		return
	}
	c.admit(p, token, name, "/password?changed")
}

func tooManyAttempts(e *signin.WaitError) string {
	return "Too many failed attempts. Try again in " + english.LongDuration(e.Wait) + "."
}

// storePassword sets a password and waits briefly for this server, which may be a follower, to
// apply the change.
func (c *Console) storePassword(ctx context.Context, name, password string) error {
	_, old := c.config.Server.Account(name)
	cluster := admin.New(c.config.adminFor(name))
	defer cluster.Close()
	if _, err := cluster.SetConsolePassword(ctx, name, password); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		if _, hash := c.config.Server.Account(name); !bytes.Equal(hash, old) || retry.Sleep(ctx, accountPollInterval) != nil {
			return nil
		}
	}
}
