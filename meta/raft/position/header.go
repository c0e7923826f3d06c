package position

import (
	"context"

	"google.golang.org/grpc/metadata"
)

type reporterKey struct{}

// Report returns a context whose calls carry the claim that current returns.
func Report(ctx context.Context, current func() Claim) context.Context {
	return Refresh(context.WithValue(ctx, reporterKey{}, current))
}

// Refresh updates the claim in a context that derives from Report, and returns any other context
// unchanged. Calls that reuse the context of a long-lived stream need it: a metadata server takes
// any claim as the caller's current position, and an old one could let it lead with an incomplete
// log.
func Refresh(ctx context.Context) context.Context {
	current, ok := ctx.Value(reporterKey{}).(func() Claim)
	if !ok {
		return ctx
	}
	header, _ := metadata.FromOutgoingContext(ctx)
	header = header.Copy() // not nil
	header.Set(Header, current().Encode())
	return metadata.NewOutgoingContext(ctx, header)
}
