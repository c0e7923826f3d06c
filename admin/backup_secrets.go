package admin

import (
	"bytes"
	"context"
	"strings"

	"pstorage/internal/gate"
	"pstorage/meta/metapb"
)

// worksOnFrontEnds checks changed settings where the backups run. A mount, a route or a bucket's
// policy can differ from this host's. Daemons that are too old to check do not block the change,
// because leaked credentials must be replaceable during an upgrade, and this host has verified
// them.
func worksOnFrontEnds(c *Client, r Registration) gate.Check {
	return gate.Check{Question: "the new settings work on the front ends", Run: func(ctx context.Context) gate.Verdict {
		var reply *metapb.CheckRepositoryReply
		err := c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
			reply, err = metapb.NewDaemonsClient(conn.Client).CheckRepository(ctx, r.access())
			return err
		})
		switch {
		case err != nil:
			return gate.Unknown(c.Explain("backups", err))
		case len(reply.Failures) > 0:
			return gate.Needed(Errorf(Refused, "repository %s was not changed, because the new settings fail on a front end (%s); "+
				"correct the settings or that host", r.Name, strings.Join(reply.Failures, "; ")))
		case len(reply.Unchecked) > 0:
			c.notify(Warning, "the front ends on %s are too old to test the new settings", strings.Join(reply.Unchecked, ", "))
		}
		return gate.Clear()
	}}
}

// CheckPasswordCopy fails unless a password is that of a registered repository, so that the
// cluster's copy is not the last one. The repository need not be reachable.
func (c *Client) CheckPasswordCopy(ctx context.Context, name string, password []byte) error {
	_, err := gate.Open(ctx, "repository "+name, gate.Check{Question: "the password has another copy", Run: func(ctx context.Context) gate.Verdict {
		switch r, err := c.Registration(ctx, name); {
		case err != nil:
			return gate.Unknown(err)
		case !bytes.Equal(r.Password, password):
			return gate.Needed(Errorf(Refused, "that is not the password of repository %s, so the cluster may have the last copy; "+
				"keep the repository registered while you need its backups", name))
		}
		return gate.Clear()
	}})
	return err
}

// TryRegistration fails if this host would lose access to a registered repository by a change. A
// host that cannot open it with the present settings either has nothing to lose.
func (c *Client) TryRegistration(ctx context.Context, changed *metapb.BackupAccess) error {
	r := newRegistration(changed)
	opened, err := OpenRepository(ctx, r.RepositoryOptions)
	opened.Close()
	if err == nil {
		return nil
	}
	present, errPresent := c.Registration(ctx, r.Name)
	if errPresent != nil {
		return err
	}
	if opened, errPresent = OpenRepository(ctx, present.RepositoryOptions); errPresent != nil {
		return ctx.Err()
	}
	opened.Close()
	return err
}
