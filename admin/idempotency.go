package admin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// MaxIdempotencyKey is the maximum length of an idempotency key, in bytes.
const MaxIdempotencyKey = 255

// Idempotent executes a request at most once for a key, and returns its response. Every call with
// the same key and request gets the same response, on any host, for fsm.ClaimRetention. With a
// different request, the error has the code KeyReused. Each API token has its own keys (WithToken).
//
// create calls operations with the context that it receives. It runs again after an error or a
// crash, and may run on several hosts at once. An operation that has taken effect then returns its
// first result, provided that its arguments are the same (see NewUUID). The response is stored in
// the metadata, so it must not contain a secret. replayed is true if it is not the one that this
// call has created. A response above fsm.MaxResponse is not stored, so each repeat runs create.
func (c *Client) Idempotent(ctx context.Context, key string, request []byte,
	create func(context.Context) ([]byte, error)) (response []byte, replayed bool, err error) {
	if create == nil {
		return nil, false, errMissing("function")
	}
	if len(key) == 0 || len(key) > MaxIdempotencyKey {
		return nil, false, Errorf(Invalid, "an idempotency key must have 1 to %d bytes", MaxIdempotencyKey)
	}
	claim := &metapb.ClaimKeyRequest{Key: claimKeyOf(tokenOf(ctx).ID, key), Digest: shortHash(request), Nonce: randomBytes(fsm.ClaimSize)}
	record, err := c.claimKey(ctx, claim)
	if err != nil || record.Complete {
		return record.GetResponse(), err == nil, err
	}
	if response, err = create(requestid.WithClaim(ctx, claim.Key, record.Nonce)); err != nil {
		return c.afterFailure(ctx, claim, err)
	}
	if len(response) > fsm.MaxResponse { // the results of its operations stay recorded instead
		return response, false, nil
	}
	record, err = callAutomation(ctx, c, metapb.AutomationClient.CompleteKey,
		&metapb.CompleteKeyRequest{Key: claim.Key, Nonce: record.Nonce, Response: response})
	return record.GetResponse(), err == nil && !bytes.Equal(record.Response, response), c.Explain("store the response", err)
}

// afterFailure returns the outcome of a request whose attempt has failed. A concurrent attempt may
// have completed the request, so the failure is final only if the record shows that none has.
func (c *Client) afterFailure(ctx context.Context, claim *metapb.ClaimKeyRequest, failure error) (response []byte, replayed bool, err error) {
	if CodeOf(failure) == Unavailable {
		return nil, false, failure
	}
	record, err := c.claimKey(ctx, claim)
	switch {
	case err != nil:
		return nil, false, err
	case record.Complete:
		return record.Response, true, nil
	}
	return nil, false, failure
}

// Once returns what find returns. Within Idempotent, every attempt gets the first successful result
// for the same purpose, even after the request itself has changed what find would return.
func (c *Client) Once(ctx context.Context, purpose string, find func() ([]byte, error)) ([]byte, error) {
	if find == nil {
		return nil, errMissing("function")
	}
	if !hasKey(ctx) {
		return find()
	}
	result, _, err := c.Idempotent(ctx, NewUUID(ctx, "once "+purpose).String(), nil, func(context.Context) ([]byte, error) { return find() })
	return result, err
}

// claimKeyOf begins the key of a record with its owner, by which the space for keys is shared.
func claimKeyOf(token, key string) []byte {
	return slices.Concat(shortHash([]byte(token))[:fsm.ClaimOwnerSize], shortHash([]byte(token + "/" + key))[fsm.ClaimOwnerSize:])
}

func (c *Client) claimKey(ctx context.Context, claim *metapb.ClaimKeyRequest) (*metapb.KeyRecord, error) {
	record, err := callAutomation(ctx, c, metapb.AutomationClient.ClaimKey, claim)
	if status.Code(err) == codes.AlreadyExists {
		return nil, Errorf(KeyReused, "the idempotency key was already used for a different request; use a new key")
	}
	return record, c.Explain("record the idempotency key", err)
}

func shortHash(data []byte) []byte { return new(sha256.Sum256(data))[:fsm.ClaimSize] }

func hasKey(ctx context.Context) bool { return len(requestid.TermsOf(ctx).GetKey()) > 0 }

// NewUUID returns a UUID for a new object. Within Idempotent, every attempt gets the same UUID for
// the same purpose; otherwise it is random.
func NewUUID(ctx context.Context, purpose string) uuid.UUID {
	nonce, err := uuid.FromBytes(requestid.TermsOf(ctx).GetNonce())
	if err != nil {
		return uuid.New()
	}
	return uuid.NewHash(sha256.New(), nonce, []byte(purpose), 4)
}
