package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// Roles of API tokens. Part of the format.
const (
	RoleViewer      = "viewer"
	RoleProvisioner = "provisioner"
	RoleAdmin       = "admin"
)

// Limits of API tokens. Part of the format.
const (
	// MaxAPITokens includes the expired tokens, which stay until they are revoked.
	MaxAPITokens = 1024
	// APITokenIDSize is the size of the ID that distinguishes a token from others of the same name.
	APITokenIDSize = 8
	maxCreator     = 512
)

// APITokenExpired reports whether a token has expired by the leader's date or by the request clock.
// The request clock never runs fast, and ends a token although the date has been set back or was
// ahead at its creation. A date that is ahead rejects tokens only until it is corrected.
func APITokenExpired(t *fsmpb.ApiToken, now time.Time, clock time.Duration) bool {
	return t.Expires != 0 && (now.Unix() >= t.Expires || int64(clock) >= t.Deadline)
}

// APIToken returns the token whose secret has a hash, or nil.
func (v *View) APIToken(hash []byte) *fsmpb.ApiToken { return apiTokenTable{v.txn}.get(hash) }

// apiTokenTable has the API tokens, in the bucket "api-tokens".
type apiTokenTable struct{ tx *txn }

func (tokens apiTokenTable) get(hash []byte) *fsmpb.ApiToken {
	t := &fsmpb.ApiToken{}
	if len(hash) != hashSize || !tokens.tx.getMessage(tokens.tx.apiTokens, hash, t) {
		return nil
	}
	return t
}

// APITokens returns all tokens, by name.
func (v *View) APITokens() (all []*fsmpb.ApiToken) {
	for _, hash := range keysWith(v.apiTokens, nil) {
		if t := (apiTokenTable{v.txn}).get(hash); t != nil {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b *fsmpb.ApiToken) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// create stores a token. A repeated command returns the stored one.
func (tokens apiTokenTable) create(c *fsmpb.CreateApiToken) (*fsmpb.ApiToken, error) {
	if err := checkAPIToken(c); err != nil {
		return nil, err
	}
	t, hashes := proto.CloneOf(c.Token), keysWith(tokens.tx.apiTokens, nil)
	for _, hash := range hashes {
		have := tokens.get(hash)
		name, id, secret := have.GetName() == t.Name, bytes.Equal(have.GetId(), t.Id), bytes.Equal(hash, c.Hash)
		switch {
		case name && id && secret:
			return have, nil
		case name || id || secret:
			return nil, fmt.Errorf("API token %s: %w", have.GetName(), ErrExists)
		}
	}
	if len(hashes) >= MaxAPITokens {
		return nil, fmt.Errorf("the maximum of %d API tokens has been reached; revoke expired or unused tokens: %w", MaxAPITokens, ErrInvalid)
	}
	if t.Directory != "" {
		f, err := (&View{tokens.tx}).Lookup(t.Directory)
		switch {
		case err != nil:
			return nil, err
		case !f.Node.Directory || f.ID == Root:
			return nil, fmt.Errorf("%s is not a directory below the root: %w", f.Path, ErrInvalid)
		}
		tokens.confine(t, f.Path, t.EventsSince)
	}
	tokens.tx.putMessage(tokens.tx.apiTokens, c.Hash, t)
	return t, nil
}

func checkAPIToken(c *fsmpb.CreateApiToken) error {
	switch t := c.GetToken(); {
	case !consoleName.MatchString(t.GetName()):
		return fmt.Errorf("the name must have 1 to 64 letters, digits or . _ @ -, and must start with a letter or digit: %w", ErrInvalid)
	case t.Role != RoleViewer && t.Role != RoleProvisioner && t.Role != RoleAdmin:
		return fmt.Errorf("role %q: must be viewer, provisioner or admin: %w", shorten(t.Role), ErrInvalid)
	case len(c.Hash) != hashSize || len(t.Id) != APITokenIDSize || len(t.Creator) > maxCreator:
		return fmt.Errorf("the hash, the ID or the creator has the wrong size: %w", ErrInvalid)
	}
	return nil
}

func (tokens apiTokenTable) revoke(c *fsmpb.RevokeApiToken) error {
	for _, hash := range keysWith(tokens.tx.apiTokens, nil) {
		if tokens.get(hash).GetName() == c.Name {
			tokens.tx.delete(tokens.tx.apiTokens, hash)
			return nil
		}
	}
	return ErrUnknownAPIToken
}

// confine gives a token a directory at a time, in Unix milliseconds. The event log keeps the names
// that objects had, so the token must not see the earlier events.
func (tokens apiTokenTable) confine(t *fsmpb.ApiToken, directory string, now int64) {
	t.Directory, t.EventsAfter, t.EventsSince = directory, number(tokens.tx.cluster.Get(lastEventKey)), now
}
