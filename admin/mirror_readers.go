package admin

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/mirrorpb"
)

// detachReaders detaches the hosts that have a primary's volumes open but cannot write to them,
// such as those on which Proxmox VE has left a template mapped. They have no writes that a failover
// could lose. It detaches none while another client prevents the demotion.
func (c mirrorCluster) detachReaders(ctx context.Context, s *mirrorpb.Status) error {
	if s.Mirror.Role != mirrorpb.Role_PRIMARY {
		return nil
	}
	var readers []views.Attachment
	var others []uint64
	for _, v := range s.Volumes {
		if v.Idle {
			continue
		}
		found, err := c.onlyReaders(ctx, v.Path)
		if err != nil {
			return err
		}
		if readers = append(readers, found...); len(found) == 0 {
			others = append(others, v.File)
		}
	}
	if len(readers) == 0 {
		return nil
	}
	for _, file := range others {
		volume, err := c.Open(ctx, file, s.Mirror.Id, true)
		if err == nil {
			err = volume.Close()
		}
		if status.Code(err) == codes.FailedPrecondition {
			return Errorf(Refused, "cannot demote mirror %s: %s; stop the clients of the mirror's volumes first", s.Mirror.Name, serverMessage(err))
		}
		if err != nil {
			return err
		}
	}
	for _, r := range readers {
		if _, err := c.Detach(ctx, r.Volume, DetachOptions{Host: cmp.Or(r.HostID, r.Host), Force: true}); err != nil {
			return err
		}
		c.notify(Info, "detached host %s, which had %s open read-only", r.Host, r.Volume)
	}
	return nil
}

// onlyReaders returns the hosts that have a volume open, provided that none of them can write to
// it.
func (c mirrorCluster) onlyReaders(ctx context.Context, path string) ([]views.Attachment, error) {
	all, err := c.Attachments(ctx, path, "")
	users := slices.DeleteFunc(all, func(a views.Attachment) bool { return a.Use == "idle" })
	holds := slices.ContainsFunc(users, func(a views.Attachment) bool { return a.Use == "holder" }) // otherwise a host without an attachment does
	if err != nil || !holds || slices.ContainsFunc(users, func(a views.Attachment) bool { return !a.ReadOnly }) {
		return nil, err
	}
	return users, nil
}
