package leader

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/trust/sealed"
)

// peerKeyName is the name under which the private key of a pairing is sealed. No account can have
// it.
func peerKeyName(pairing []byte) string { return "\x00pairing " + hex.EncodeToString(pairing) }

// ListPeers describes the peers, without secrets.
func (l *Leader) ListPeers(ctx context.Context, _ *mirrorpb.ListPeersRequest) (*mirrorpb.ListPeersReply, error) {
	out, err := l.peers(ctx)
	for _, p := range out.Peers {
		clear(p.SecretHash) // its length still marks the site that issued the token
		p.PrivateKey = nil
	}
	return out, Status(err)
}

// ListPeerKeys describes the peers with this cluster's private keys.
func (l *Leader) ListPeerKeys(ctx context.Context, _ *mirrorpb.ListPeersRequest) (*mirrorpb.ListPeersReply, error) {
	out, err := l.peers(ctx)
	if err != nil {
		return nil, Status(err)
	}
	for _, p := range out.Peers {
		key, err := l.Key()
		if err == nil {
			p.PrivateKey, err = sealed.Open(key, peerKeyName(p.Id), p.PrivateKey)
		}
		if err != nil {
			return nil, Status(fmt.Errorf("peer %s: %w", p.Name, err))
		}
	}
	return out, nil
}

// peers confirms the quorum, so that a deposed leader does not admit a peer that was unpaired.
func (l *Leader) peers(ctx context.Context) (*mirrorpb.ListPeersReply, error) {
	out := &mirrorpb.ListPeersReply{Now: unixNow()}
	err := l.View(func(v *fsm.View) error {
		out.Peers, out.KnowsTrees, out.RequiresEncryption = v.MirrorPeers(), true, config.Parse(v.Config()).RequireEncryption
		return nil
	})
	if err == nil && len(out.Peers) > 0 {
		err = l.Verify(ctx)
	}
	return out, err
}

// ChangePeer takes a step of a pairing, and returns the peers.
func (l *Leader) ChangePeer(ctx context.Context, in *mirrorpb.PeerChange) (*mirrorpb.ListPeersReply, error) {
	if p := in.GetAdd().GetPeer(); p != nil {
		if len(p.PrivateKey) != ed25519.SeedSize {
			return nil, Status(invalid("the private key has %d bytes", len(p.PrivateKey)))
		}
		key, err := l.Key()
		if err == nil {
			p.PrivateKey, err = sealed.Seal(key, peerKeyName(p.Id), p.PrivateKey)
		}
		if err != nil {
			return nil, Status(err)
		}
	}
	in.Now = unixNow()
	if err := fsm.CheckKnown(in); err != nil {
		return nil, Status(err)
	}
	if _, err := l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangePeer{ChangePeer: in}}); err != nil {
		return nil, Status(err)
	}
	l.jobs.RetryNow(mirrorpb.JobKind)
	return l.ListPeers(ctx, nil)
}

// ListMirrors describes all mirrors, or the one that the request selects.
func (l *Leader) ListMirrors(ctx context.Context, in *mirrorpb.ListMirrorsRequest) (*mirrorpb.ListMirrorsReply, error) {
	if err := l.Verify(ctx); err != nil {
		return nil, Status(err)
	}
	out := &mirrorpb.ListMirrorsReply{}
	err := l.View(func(v *fsm.View) error {
		for _, m := range selectMirrors(v, in) {
			s, err := l.mirrorStatus(v, m, in.Brief)
			if err != nil {
				return err
			}
			if s.Tree = v.MirrorTree(m, in.TreeOf); in.ProgressOf != nil {
				s.Progress = v.MirrorProgress(m, *in.ProgressOf)
			}
			out.Mirrors = append(out.Mirrors, s)
		}
		return nil
	})
	return out, Status(err)
}

func selectMirrors(v *fsm.View, in *mirrorpb.ListMirrorsRequest) (selected []*mirrorpb.Mirror) {
	if len(in.Id) > 0 {
		if m := v.Mirror(in.Id); m != nil {
			selected = append(selected, m)
		}
		return selected
	}
	for _, m := range v.Mirrors() {
		if in.Name == "" || in.Name == m.Name {
			selected = append(selected, m)
		}
	}
	return selected
}

// ChangeMirror takes a step of a mirror.
func (l *Leader) ChangeMirror(ctx context.Context, in *mirrorpb.Change) (*mirrorpb.Status, error) {
	in.Now = unixNow()
	err := fsm.CheckKnown(in)
	if err == nil && in.GetCreate() != nil {
		err = l.View(func(v *fsm.View) error { return v.License().AllowSnapshots() })
	}
	if in.Secrets = nil; err == nil {
		err = l.prepareMirrorStep(ctx, in)
	}
	if err != nil {
		return nil, snapshotStatus(err)
	}
	m, err := propose[*mirrorpb.Mirror](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_ChangeMirror{ChangeMirror: in}})
	if err != nil {
		return nil, Status(err)
	}
	switch in.Step.(type) {
	case *mirrorpb.Change_Request, *mirrorpb.Change_Demote, *mirrorpb.Change_Promote_:
		l.jobs.RetryNow(mirrorpb.JobKind)
	case *mirrorpb.Change_Confirm, *mirrorpb.Change_Begin, *mirrorpb.Change_Commit, *mirrorpb.Change_Discard, *mirrorpb.Change_Remove,
		*mirrorpb.Change_Abandon, *mirrorpb.Change_AddTree_:
		l.reclaim()
	}
	out := &mirrorpb.Status{}
	if in.GetRemove() == nil {
		err = l.View(func(v *fsm.View) (err error) {
			if v.Mirror(m.Id) == nil {
				return fsm.ErrUnknownMirror
			}
			out, err = l.mirrorStatus(v, m, in.GetCheckpoint() != nil || in.GetReport() != nil)
			if in.GetStamp() != nil {
				out.Writers = fsm.ClaimsOf(v).Writers(m)
			}
			return err
		})
	}
	return out, Status(err)
}

// mirrorStatus describes a mirror. The requests that are made for each of its volumes are brief,
// since listing all volumes each time would take quadratic time.
func (l *Leader) mirrorStatus(v *fsm.View, m *mirrorpb.Mirror, brief bool) (s *mirrorpb.Status, err error) {
	s = &mirrorpb.Status{Mirror: m, Now: unixNow()}
	var files []*fsm.File
	if !brief || !m.Trees {
		files, err = v.MirrorVolumes(m)
		if s.Notices = v.MirrorNotices(m); m.Incoming != nil {
			m.Incoming.Volumes = v.AllMirrorProgress(m)
		}
	}
	s.State = mirrorState(v, m, s.Now)
	generation := uint64(0)
	for _, f := range files {
		generation += f.DataGeneration
		s.Volumes = append(s.Volumes, &mirrorpb.Status_Volume{Path: f.Path, File: f.ID, Idle: f.IdleFor(m)})
	}
	s.Generation = &generation
	s.Writers = &mirrorpb.Writers{}
	if job := l.jobs.Status(mirrorpb.JobKind, hex.EncodeToString(m.Id)); job.Running {
		s.Host, s.Done, s.Total = job.Host, job.Done, job.Total
	}
	return s, err
}

// checkPrimary refuses a user of a volume that its mirror has closed. The state machine does so
// too, but only after the user has waited for the lease of a transfer. A mount even reads without a
// lease, and would see a part of the transfer.
func (l *Leader) checkPrimary(f *fsm.File) error {
	if len(f.Node.Mirror) == 0 {
		return nil
	}
	return l.View(func(v *fsm.View) error { return v.CheckPrimary(f) })
}
