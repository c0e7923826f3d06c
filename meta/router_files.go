package meta

import (
	"context"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// filesRouter passes the requests of mounts to the leader, as router does with others.
type filesRouter struct {
	metapb.UnimplementedFilesServer
	server *Server
}

func (r *filesRouter) FindInode(ctx context.Context, in *metapb.FindInodeRequest) (*metapb.Inode, error) {
	return route(ctx, r.server, in, (*leader.Leader).FindInode)
}

func (r *filesRouter) ListInodes(ctx context.Context, in *metapb.ListInodesRequest) (*metapb.ListInodesReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).ListInodes)
}

func (r *filesRouter) MakeInode(ctx context.Context, in *metapb.MakeInodeRequest) (*metapb.Inode, error) {
	return route(ctx, r.server, in, (*leader.Leader).MakeInode)
}

func (r *filesRouter) ChangeInode(ctx context.Context, in *metapb.ChangeInodeRequest) (*metapb.Inode, error) {
	return route(ctx, r.server, in, (*leader.Leader).ChangeInode)
}

func (r *filesRouter) RemoveName(ctx context.Context, in *metapb.RemoveNameRequest) (*metapb.RemoveNameReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).RemoveName)
}

func (r *filesRouter) Rename(ctx context.Context, in *metapb.RenameRequest) (*metapb.RenameReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).Rename)
}

func (r *filesRouter) WriteContent(ctx context.Context, in *metapb.WriteContentRequest) (*metapb.Inode, error) {
	return route(ctx, r.server, in, (*leader.Leader).WriteContent)
}

func (r *filesRouter) OpenInode(ctx context.Context, in *metapb.OpenInodeRequest) (*metapb.OpenInodeReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).OpenInode)
}

func (r *filesRouter) RenewOpens(ctx context.Context, in *metapb.RenewOpensRequest) (*metapb.RenewOpensReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).RenewOpens)
}

func (r *filesRouter) Recall(ctx context.Context, in *metapb.RecallRequest) (*metapb.RecallReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).Recall)
}
