package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// # Idempotency keys
//
// A request of the REST API can take several calls, and any server may receive a repeat of it.
//
//  1. ClaimKey binds the key to the request's digest. The record has a nonce, from which every
//     attempt derives the same UUIDs for the objects that it creates.
//  2. Each call is a step. The command that completes it adds its result to the record, so a repeat
//     of the call gets that result.
//  3. CompleteKey replaces the steps by the response. A later step is refused.
//
// No attempt owns the key, so there is no lock to expire after a crash. Times are those of the
// request clock (requests.go).
//
// The first bytes of a key identify its owner, an API token. When the records take too much space,
// the owner that has the most loses its oldest ones, so each keeps at least an equal share.
const (
	// ClaimSize is the size of a key, a digest and a nonce. Part of the format, as are the limits.
	ClaimSize = 16
	// ClaimOwnerSize is the size of the part of a key that identifies its owner.
	ClaimOwnerSize = 4
	// ClaimRetention is how long a key is kept. It is shorter if the records take more than
	// maxClaimBytes.
	ClaimRetention = 24 * time.Hour
	maxClaimBytes  = 128 << 20
	// MaxResponse is the maximum size of a stored response.
	MaxResponse = 256 << 10
	maxSteps    = 256
)

var claimsKey = []byte("claims")

// Prefixes in the bucket "claim-owners".
const (
	ownerBytes = iota
	ownerOrder
)

// CheckResponse fails if a response is too large to be stored.
func CheckResponse(response []byte) error {
	if len(response) > MaxResponse {
		return fmt.Errorf("a response of %d bytes exceeds the maximum of %d: %w", len(response), MaxResponse, ErrInvalid)
	}
	return nil
}

// StepResult is RequestResult for a step of the request that has claimed a key.
func (v *View) StepResult(claim, step []byte) (result any, found bool) {
	if s := stepOf(claimTable{v.txn}.get(claim), step); s != nil {
		return v.recalledResult(s.Result), true
	}
	return nil, false
}

func stepOf(r *fsmpb.KeyRecord, key []byte) *fsmpb.KeyRecord_Step {
	for _, s := range r.GetSteps() {
		if bytes.Equal(s.Key, key) {
			return s
		}
	}
	return nil
}

// claimTable has the idempotency keys, in the buckets "claims", "claim-order" and "claim-owners".
type claimTable struct{ tx *txn }

func (claims claimTable) get(key []byte) *fsmpb.KeyRecord {
	r := &fsmpb.KeyRecord{}
	if len(key) != ClaimSize || !claims.tx.getMessage(claims.tx.claims, key, r) {
		return nil
	}
	return r
}

// getOpen returns the record of a request that has no response yet.
func (claims claimTable) getOpen(key, nonce []byte) (*fsmpb.KeyRecord, error) {
	r := claims.get(key)
	if r == nil || r.Complete || !bytes.Equal(r.Nonce, nonce) {
		return nil, ErrClaimEnded
	}
	return r, nil
}

func (claims claimTable) claim(c *fsmpb.ClaimKey) (*fsmpb.KeyRecord, error) {
	if len(c.Key) != ClaimSize || len(c.Digest) != ClaimSize || len(c.Nonce) != ClaimSize || c.Time <= 0 {
		return nil, fmt.Errorf("idempotency key %.32x: %w", c.Key, ErrInvalid)
	}
	log := requestTable(claims).log()
	log.Newest = max(log.Newest, time.Duration(c.Time))
	switch have := claims.get(c.Key); {
	case have == nil:
	case log.Newest-time.Duration(have.Time) >= ClaimRetention:
		claims.delete(claimOrderKey(have.Time, c.Key))
	case bytes.Equal(have.Digest, c.Digest):
		return have, nil
	default:
		return nil, fmt.Errorf("the idempotency key of a different request %w", ErrExists)
	}
	r := &fsmpb.KeyRecord{Digest: c.Digest, Nonce: c.Nonce, Time: int64(log.Newest)}
	requestTable(claims).putLog(log)
	claims.tx.put(claims.tx.claimOrder, claimOrderKey(r.Time, c.Key), nil)
	claims.tx.put(claims.tx.claimOwners, ownerOrderKey(claimOrderKey(r.Time, c.Key)), nil)
	claims.put(c.Key, r)
	return r, nil
}

// applyStep executes a command unless the record of its request has the step, and adds the result.
func (claims claimTable) applyStep(c *fsmpb.Command) (any, error) {
	r, err := claims.getOpen(c.Request.Claim, c.Request.Nonce)
	switch {
	case err != nil:
		return nil, err
	case stepOf(r, c.Request.Key) != nil:
		return nil, fmt.Errorf("request %x was already executed: %w", c.Request.Key, ErrConflict)
	case len(r.Steps) >= maxSteps:
		return nil, fmt.Errorf("a request with an idempotency key can make at most %d changes: %w", maxSteps, ErrInvalid)
	}
	result, err := claims.tx.executeIf(c)
	if err != nil {
		return nil, err
	}
	r.Steps = append(r.Steps, &fsmpb.KeyRecord_Step{Key: c.Request.Key, Result: encodeResult(result)})
	claims.put(c.Request.Claim, r)
	return result, nil
}

func (claims claimTable) complete(c *fsmpb.CompleteKey) (*fsmpb.KeyRecord, error) {
	if err := CheckResponse(c.Response); err != nil {
		return nil, err
	}
	r := claims.get(c.Key)
	if r == nil || !bytes.Equal(r.Nonce, c.Nonce) {
		return nil, ErrClaimEnded
	}
	if !r.Complete {
		r.Steps, r.Complete, r.Response = nil, true, c.Response
		claims.put(c.Key, r)
	}
	return r, nil
}

func claimOrderKey(at int64, key []byte) []byte { return append(nodeKey(uint64(at)), key...) }

// ownerKey returns a prefix followed by the owner of an idempotency key.
func ownerKey(prefix byte, key []byte) []byte { return append([]byte{prefix}, key[:ClaimOwnerSize]...) }

func ownerOrderKey(orderKey []byte) []byte {
	return append(ownerKey(ownerOrder, orderKey[8:]), orderKey...)
}

// size is what the record of a key counts for; 0 if there is none.
func (claims claimTable) size(key []byte) uint64 {
	if v := claims.tx.claims.Get(key); v != nil {
		return requestOverhead + uint64(len(v))
	}
	return 0
}

// count updates the total size of the records, and that of one owner's, after a record has changed
// from a size.
func (claims claimTable) count(key []byte, from uint64) {
	change, owner := claims.size(key)-from, ownerKey(ownerBytes, key) // modulo 2^64
	claims.tx.put(claims.tx.cluster, claimsKey, nodeKey(number(claims.tx.cluster.Get(claimsKey))+change))
	if total := number(claims.tx.claimOwners.Get(owner)) + change; total != 0 {
		claims.tx.put(claims.tx.claimOwners, owner, nodeKey(total))
	} else {
		claims.tx.delete(claims.tx.claimOwners, owner)
	}
}

// put stores a record. It then removes records that have expired or take too much space.
func (claims claimTable) put(key []byte, r *fsmpb.KeyRecord) {
	before := claims.size(key)
	claims.tx.putMessage(claims.tx.claims, key, r)
	claims.count(key, before)
	now := requestTable(claims).log().Newest
	for range maxExpiries {
		oldest, _ := claims.tx.claimOrder.Cursor().First()
		if len(oldest) != 8+ClaimSize || now-time.Duration(number(oldest[:8])) < ClaimRetention {
			break
		}
		claims.delete(slices.Clone(oldest))
	}
	for claims.tx.err == nil && number(claims.tx.cluster.Get(claimsKey)) > maxClaimBytes {
		claims.evict()
	}
}

// evict deletes the oldest record of the owner whose records take the most space.
func (claims claimTable) evict() {
	c, prefix, largest := claims.tx.claimOwners.Cursor(), []byte(nil), uint64(0)
	for key, size := c.First(); key != nil && key[0] == ownerBytes; key, size = c.Next() {
		if number(size) > largest {
			prefix, largest = ownerKey(ownerOrder, key[1:]), number(size)
		}
	}
	oldest, _ := c.Seek(prefix)
	if prefix == nil || !bytes.HasPrefix(oldest, prefix) {
		claims.tx.fail(fmt.Errorf("idempotency keys are counted for owner %x, which has none: %w", prefix, ErrCorrupt))
		return
	}
	claims.delete(slices.Clone(oldest[len(prefix):]))
}

func (claims claimTable) delete(orderKey []byte) {
	key := orderKey[8:]
	before := claims.size(key)
	claims.tx.delete(claims.tx.claims, key)
	claims.tx.delete(claims.tx.claimOrder, orderKey)
	claims.tx.delete(claims.tx.claimOwners, ownerOrderKey(orderKey))
	claims.count(key, before)
}

func (v *View) checkClaims() error {
	order, owners, total := map[string][]byte{}, map[string][]byte{}, uint64(0)
	for _, key := range keysWith(v.claims, nil) {
		orderKey, owner := claimOrderKey(claimTable{v.txn}.get(key).GetTime(), key), string(ownerKey(ownerBytes, key))
		order[string(orderKey)], owners[string(ownerOrderKey(orderKey))] = nil, nil
		owners[owner] = nodeKey(number(owners[owner]) + claimTable{v.txn}.size(key))
		total += claimTable{v.txn}.size(key)
	}
	if counted := number(v.cluster.Get(claimsKey)); counted != total {
		return fmt.Errorf("idempotency keys take %d bytes, but are counted as %d: %w", total, counted, ErrCorrupt)
	}
	return errors.Join(compareBucket("claim-order", v.claimOrder, order), compareBucket("claim-owners", v.claimOwners, owners))
}
