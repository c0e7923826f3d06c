package ploop

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
)

// tsnapshotCommand is for backups: a snapshot that is mounted at once.
func (c *command) tsnapshotCommand() *cobra.Command {
	var id, dir, component string
	cmd := &cobra.Command{
		Use: "tsnapshot -u UUID -c NAME [-m DIR] DiskDescriptor.xml", Short: "Create and mount a temporary snapshot for a backup",
		Long: "Create a snapshot of a disk and mount the snapshot read-only. The disk itself can be mounted. After\n" +
			"the backup, unmount the snapshot and delete it with \"snapshot-delete\".",
		Args: arguments("DiskDescriptor.xml"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if id == "" || component == "" {
				return usagef("-u UUID and -c NAME are required")
			}
			snapshot, err := guid(id)
			if err != nil {
				return err
			}
			if err := c.snapshot(cmd.Context(), args[0], snapshot); err != nil {
				return err
			}
			err = c.mount(cmd.Context(), args, mountOptions{id: string(snapshot), dir: dir, readOnly: true})
			if err != nil {
				return errors.Join(err, c.delete(context.WithoutCancel(cmd.Context()), args[0], snapshot))
			}
			return nil
		},
	}
	cmd.Flags().StringVarP(&id, "uuid", "u", "", "`UUID` of the snapshot")
	cmd.Flags().StringVarP(&component, "component", "c", "", "`NAME` of the calling component; required for compatibility but not used")
	cmd.Flags().StringVarP(&dir, "mount", "m", "", "mount the file system on `DIR`")
	return cmd
}
