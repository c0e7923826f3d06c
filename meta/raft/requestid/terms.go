package requestid

import (
	"context"
	"fmt"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/metapb"
)

// termsHeader has the encoded metapb.Terms of a call. Servers below metadata level 12 ignore it, so
// a caller must check the level first. Part of the wire format.
const termsHeader = "pstorage-terms-bin"

type termsKey struct{}

// ofHolders has the calls of a client that has a volume open. An operation may open a volume with
// its own context, but its terms are not meant for these.
var ofHolders = map[string]bool{
	metapb.Meta_SetIncoming_FullMethodName: true,
	metapb.Meta_SetLength_FullMethodName:   true,
	metapb.Meta_CloseFile_FullMethodName:   true,
	metapb.Meta_Flattened_FullMethodName:   true,
}

// TermsOf returns the terms that the context has for its calls, or nil.
func TermsOf(ctx context.Context) *metapb.Terms {
	t, _ := ctx.Value(termsKey{}).(*metapb.Terms)
	return t
}

// WithClaim returns a context whose calls are the steps of the request that has claimed an
// idempotency key. Equal calls take effect once for as long as the key is kept.
func WithClaim(ctx context.Context, key, nonce []byte) context.Context {
	return context.WithValue(ctx, termsKey{}, &metapb.Terms{Key: key, Nonce: nonce, Precondition: TermsOf(ctx).GetPrecondition()})
}

// WithPrecondition returns a context whose calls take effect only if p holds. Nil removes an
// earlier precondition.
func WithPrecondition(ctx context.Context, p *metapb.Precondition) context.Context {
	t := TermsOf(ctx)
	return context.WithValue(ctx, termsKey{}, &metapb.Terms{Key: t.GetKey(), Nonce: t.GetNonce(), Precondition: p})
}

// SendTerms returns the context for a call of a method, with a header for the context's terms.
func SendTerms(ctx context.Context, method string) context.Context {
	t := TermsOf(ctx)
	if len(t.GetKey()) == 0 && t.GetPrecondition() == nil || ofHolders[method] {
		return ctx
	}
	encoded, err := proto.Marshal(t)
	if err != nil { // a path is not UTF-8; the call must not go out without its terms
		encoded = []byte{0xff}
	}
	return metadata.AppendToOutgoingContext(ctx, termsHeader, string(encoded))
}

// IncomingTerms returns the terms of a handler's call, or nil if it has none.
func IncomingTerms(ctx context.Context) (*metapb.Terms, error) {
	values := metadata.ValueFromIncomingContext(ctx, termsHeader)
	if len(values) == 0 {
		return nil, nil
	}
	t := &metapb.Terms{}
	if err := proto.Unmarshal([]byte(values[0]), t); err != nil {
		return nil, fmt.Errorf("cannot decode the precondition or idempotency key: %w", err)
	}
	return t, nil
}
