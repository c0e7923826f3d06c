package requestid

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// tenantHeader has the directory of the confined API token for which a call is made. It only ever
// restricts the call. Part of the wire format.
const tenantHeader = "pstorage-tenant-bin"

// WithTenant returns a context whose calls are subject to the limits of the tenant at a path.
func WithTenant(ctx context.Context, path string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, tenantHeader, path)
}

// IncomingTenant returns the path of the tenant for which a handler's call is made, or "".
func IncomingTenant(ctx context.Context) string {
	if paths := metadata.ValueFromIncomingContext(ctx, tenantHeader); len(paths) > 0 {
		return paths[0]
	}
	return ""
}
