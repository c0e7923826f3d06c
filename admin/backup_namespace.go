package admin

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// restoreNamespace implements backupops.Namespace, which documents its methods.
type restoreNamespace struct{ c *Client }

func callFiles[R, T any](ctx context.Context, c *Client, method rpc[metapb.FilesClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewFilesClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}

func (n restoreNamespace) Inode(ctx context.Context, directory uint64, name string) (*metapb.Inode, error) {
	request := &metapb.FindInodeRequest{Folder: directory, Name: name}
	if directory == 0 {
		request.Id = fsm.Root
	}
	inode, err := callFiles(ctx, n.c, metapb.FilesClient.FindInode, request)
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	return inode, n.c.Explain("look up "+name, err)
}

func (n restoreNamespace) MakeInode(ctx context.Context, request *metapb.MakeInodeRequest) (*metapb.Inode, error) {
	inode, err := callFiles(ctx, n.c, metapb.FilesClient.MakeInode, request)
	if status.Code(err) == codes.AlreadyExists {
		return nil, fmt.Errorf("%w, and a restore never overwrites a file", backupops.ErrExists)
	}
	return inode, n.c.Explain("create "+request.Name, err)
}

func (n restoreNamespace) ChangeInode(ctx context.Context, request *metapb.ChangeInodeRequest) error {
	_, err := callFiles(ctx, n.c, metapb.FilesClient.ChangeInode, request)
	return n.c.Explain("set the owner and mode", err)
}

func (n restoreNamespace) WriteContent(ctx context.Context, request *metapb.WriteContentRequest) error {
	_, err := callFiles(ctx, n.c, metapb.FilesClient.WriteContent, request)
	return n.c.Explain("write the contents", err)
}

func (n restoreNamespace) Annotate(ctx context.Context, path string, values attr.Values, labels views.Labels) error {
	if len(values) > 0 {
		attributes, err := n.c.protoAttributes(ctx, values)
		if err != nil {
			return err
		}
		if _, err = callMeta(ctx, n.c, metapb.MetaClient.SetAttributes, &metapb.SetAttributesRequest{Path: path, Attributes: attributes}); err != nil {
			return n.c.Explain("set attributes", err)
		}
	}
	if len(labels) == 0 {
		return nil
	}
	_, err := callMeta(ctx, n.c, metapb.MetaClient.SetLabels, &metapb.SetLabelsRequest{Path: path, Set: labels})
	return n.c.Explain("set labels", err)
}
