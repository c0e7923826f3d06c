package fsm

import (
	"bytes"
	"crypto/subtle"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// Token returns the token with the id, nil if there is none.
func (v *View) Token(id []byte) *fsmpb.JoinToken { return joinTokenTable{v.txn}.get(id) }

// joinTokenTable has the join tokens, in the bucket "tokens".
type joinTokenTable struct{ tx *txn }

func (tokens joinTokenTable) get(id []byte) *fsmpb.JoinToken {
	t := &fsmpb.JoinToken{}
	if len(id) != tokenIDSize || !tokens.tx.getMessage(tokens.tx.tokens, id, t) {
		return nil
	}
	return t
}

// Tokens returns the unused tokens by id, including expired ones that were not deleted yet.
func (v *View) Tokens() []*fsmpb.JoinToken { return joinTokenTable{v.txn}.list() }

func (tokens joinTokenTable) list() (out []*fsmpb.JoinToken) {
	for _, key := range keysWith(tokens.tx.tokens, nil) {
		if t := tokens.get(key); t != nil {
			out = append(out, t)
		}
	}
	return out
}

// add stores a join token, and deletes the expired ones.
func (tokens joinTokenTable) add(c *fsmpb.AddToken) error {
	t := c.Token
	if len(t.GetId()) != tokenIDSize || len(t.GetHash()) != hashSize || t.GetRoles() == "" || len(t.GetRoles()) > MaxHost || t.GetExpires() <= c.Now {
		return fmt.Errorf("token %x: %w", t.GetId(), ErrInvalid)
	}
	if protectionRecord(tokens).get().Authority == nil {
		return ErrNoAuthority
	}
	if issuer := certificateTable(tokens).get(t.Issuer); issuer.GetRevoked() != 0 { // the request was already under way
		return fmt.Errorf("host %q: %w", issuer.Machine, ErrRevoked)
	}
	if have := tokens.get(t.Id); have != nil && !bytes.Equal(have.Hash, t.Hash) {
		return fmt.Errorf("token %x: %w", t.Id, ErrExists)
	}
	var expired [][]byte
	all := keysWith(tokens.tx.tokens, nil)
	for _, key := range all {
		if old := tokens.get(key); old == nil || old.Expires <= c.Now {
			expired = append(expired, key)
		}
	}
	if left := len(all) - len(expired); left >= maxTokens {
		return fmt.Errorf("the maximum of %d unused tokens has been reached: %w", left, ErrInvalid)
	}
	for _, key := range expired {
		tokens.tx.delete(tokens.tx.tokens, key)
	}
	tokens.tx.putMessage(tokens.tx.tokens, t.Id, t)
	return nil
}

// use deletes a one-time token, or counts a use of a reusable one.
func (tokens joinTokenTable) use(id []byte) {
	t := tokens.get(id)
	if !t.GetReusable() {
		tokens.tx.delete(tokens.tx.tokens, id)
		return
	}
	t.Uses++
	tokens.tx.putMessage(tokens.tx.tokens, id, t)
}

func (tokens joinTokenTable) revoke(c *fsmpb.RevokeToken) error {
	if tokens.get(c.Id) == nil {
		return ErrToken
	}
	tokens.tx.delete(tokens.tx.tokens, c.Id)
	return nil
}

func (tokens joinTokenTable) check(c *fsmpb.AdmitNode) error {
	if len(c.Token) == 0 {
		return nil
	}
	t := tokens.get(c.Token)
	if t == nil || subtle.ConstantTimeCompare(t.Hash, c.TokenHash) != 1 || t.Expires <= c.Now || t.Roles != c.Node.Roles {
		return ErrToken
	}
	return nil
}
