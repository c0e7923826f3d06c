package provision

import (
	"context"

	"pstorage/cli/cmdutil"
)

// WhyKeepDropped says why the directory of a dropped chunk server may still be needed; empty: it is
// not. The same check guards the erasure of its disk.
func WhyKeepDropped(ctx context.Context, env *cmdutil.Env) string {
	status, err := env.Admin().Status(ctx, 0)
	if err != nil {
		return "the cluster's status is unavailable"
	}
	return lacksData(status)
}
