package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// Protect lets the cluster's machines join it, which share their credentials, and has everybody
// else refused.
func (c *Cluster) Protect(ctx context.Context) error {
	if err := c.Join(ctx, c.Dir, "metadata,chunks,client,admin"); err != nil {
		return err
	}
	_, err := c.Run(ctx, "require-auth", "on")
	return err
}

// Join lets a machine join whose files are below a folder (PSTORAGE_ROOT).
func (c *Cluster) Join(ctx context.Context, root, roles string) error {
	token, err := c.Run(ctx, "make-token", "--roles", roles)
	if err != nil {
		return err
	}
	file := filepath.Join(root, "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		return err
	}
	_, err = c.RunFrom(ctx, root, "auth-node", "--token-file", file)
	return err
}

// RunFrom runs a command on a machine whose files are below a folder.
func (c *Cluster) RunFrom(ctx context.Context, root string, args ...string) (string, error) {
	return c.run(ctx, c.Place(Admin), []string{"PSTORAGE_ROOT=" + root}, "", append([]string{"-b", strings.Join(c.mdsAddresses, ",")}, args...)...)
}
