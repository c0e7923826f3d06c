package admin

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// AcknowledgeDisk accepts the present S.M.A.R.T. warning of a disk until a figure gets worse. The
// disk is named as in conditions, by HOST:DEVICE, or by HOST:SERIAL.
func AcknowledgeDisk(ctx context.Context, c *Client, disk string) (views.Disk, error) {
	host, name, _ := strings.Cut(disk, ":")
	if host == "" || name == "" {
		return views.Disk{}, Errorf(Invalid, "invalid disk %q: must be HOST:DEVICE or HOST:SERIAL, such as node1:sdb", disk)
	}
	var reply *metapb.Disk
	err := c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = metapb.NewDisksClient(conn.Client).AcknowledgeDisk(ctx, &metapb.AcknowledgeDiskRequest{Host: host, Disk: name})
		return err
	})
	if status.Code(err) == codes.NotFound {
		return views.Disk{}, reword(err, NotFound, "%s", serverMessage(err))
	}
	return views.NewDisk(reply), c.Explain("cannot acknowledge the warning", err)
}
