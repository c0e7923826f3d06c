package fsm

import (
	"bytes"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// Token returns the token with the id, nil if there is none.
func (v *View) Token(id []byte) *fsmpb.JoinToken { return v.token(id) }

func (tx *txn) token(id []byte) *fsmpb.JoinToken {
	t := &fsmpb.JoinToken{}
	if len(id) != tokenIDSize || !tx.getMessage(tx.tokens, id, t) {
		return nil
	}
	return t
}

// Tokens returns the unused tokens by id, including expired ones that were not deleted yet.
func (v *View) Tokens() []*fsmpb.JoinToken { return v.tokenList() }

func (tx *txn) tokenList() (out []*fsmpb.JoinToken) {
	for _, key := range keysWith(tx.tokens, nil) {
		if t := tx.token(key); t != nil {
			out = append(out, t)
		}
	}
	return out
}

// addToken stores a join token, and deletes the expired ones.
func (tx *txn) addToken(c *fsmpb.AddToken) error {
	t := c.Token
	if len(t.GetId()) != tokenIDSize || len(t.GetHash()) != hashSize || t.GetRoles() == "" || len(t.GetRoles()) > MaxHost || t.GetExpires() <= c.Now {
		return fmt.Errorf("token %x: %w", t.GetId(), ErrInvalid)
	}
	if tx.protection().Authority == nil {
		return ErrNoAuthority
	}
	if issuer := tx.certifiedNode(t.Issuer); issuer.GetRevoked() != 0 { // the request was already under way
		return fmt.Errorf("host %q: %w", issuer.Machine, ErrRevoked)
	}
	if have := tx.token(t.Id); have != nil && !bytes.Equal(have.Hash, t.Hash) {
		return fmt.Errorf("token %x: %w", t.Id, ErrExists)
	}
	var expired [][]byte
	all := keysWith(tx.tokens, nil)
	for _, key := range all {
		if old := tx.token(key); old == nil || old.Expires <= c.Now {
			expired = append(expired, key)
		}
	}
	if left := len(all) - len(expired); left >= maxTokens {
		return fmt.Errorf("the maximum of %d unused tokens has been reached: %w", left, ErrInvalid)
	}
	for _, key := range expired {
		tx.delete(tx.tokens, key)
	}
	tx.putMessage(tx.tokens, t.Id, t)
	return nil
}

// useToken deletes a one-time token, or counts a use of a reusable one.
func (tx *txn) useToken(id []byte) {
	t := tx.token(id)
	if !t.GetReusable() {
		tx.delete(tx.tokens, id)
		return
	}
	t.Uses++
	tx.putMessage(tx.tokens, id, t)
}

func (tx *txn) revokeToken(c *fsmpb.RevokeToken) error {
	if tx.token(c.Id) == nil {
		return ErrToken
	}
	tx.delete(tx.tokens, c.Id)
	return nil
}
