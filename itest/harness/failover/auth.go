package failover

import (
	"context"
	"os"
	"path/filepath"
)

// RequireAuth gives each host a certificate of its own, and closes the cluster to all others.
func (l *Lab) RequireAuth(ctx context.Context) error {
	for _, n := range l.Nodes {
		token, err := l.Run(ctx, "make-token", "--roles", "client,admin")
		if err != nil {
			return err
		}
		file := filepath.Join(n.root, "token")
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			return err
		}
		if _, err := n.Run(ctx, "auth-node", "--token-file", file); err != nil {
			return err
		}
	}
	return l.Protect(ctx)
}
