package mirror

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"pstorage/backup/mirror/peerpb"
	"pstorage/internal/release"
	"pstorage/meta/mirrorpb"
)

var errNotPaired = status.Error(codes.PermissionDenied, "this cluster is not paired with it")

// service answers peers. Each step that it proposes names the caller's pairing, so that the
// metadata servers confine it to the caller's mirrors.
type service struct {
	peerpb.UnimplementedPeerServer
	*Site
	transfers *semaphore.Weighted
}

// pairingOf returns the pairing that a connection was made for, and the caller's key.
func (s *service) pairingOf(ctx context.Context) (*mirrorpb.Peer, []byte, error) {
	var state tls.ConnectionState
	if from, ok := peer.FromContext(ctx); ok {
		info, _ := from.AuthInfo.(credentials.TLSInfo)
		state = info.State
	}
	list, err := s.Cluster.Peers(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range list.Peers {
		if serverName(p) == state.ServerName {
			return p, presentedKey(state), nil
		}
	}
	return nil, nil, errNotPaired
}

// caller authenticates a call. The pairing may have ended since the handshake.
func (s *service) caller(ctx context.Context) (*mirrorpb.Peer, error) {
	p, key, err := s.pairingOf(ctx)
	if err == nil && (!p.Paired || !bytes.Equal(key, p.PublicKey)) {
		return nil, errNotPaired
	}
	return p, err
}

// shared reads a mirror, and returns nil unless it is shared with the peer.
func shared(ctx context.Context, p *mirrorpb.Peer, id []byte, read func(context.Context, []byte) (*mirrorpb.Status, error)) (*mirrorpb.Status, error) {
	if len(id) != mirrorpb.IDSize {
		return nil, status.Error(codes.InvalidArgument, "the ID of the mirror is malformed")
	}
	st, err := read(ctx, id)
	if st.GetMirror().GetPeer() != p.Name {
		return nil, err
	}
	return st, err
}

// open authenticates a call about a mirror, which is nil unless it is shared with the caller.
func (s *service) open(ctx context.Context, id []byte) (pairing []byte, st *mirrorpb.Status, err error) {
	p, err := s.caller(ctx)
	if err != nil {
		return nil, nil, err
	}
	st, err = shared(ctx, p, id, s.Cluster.Mirror)
	return p.Id, st, err
}

// Pair implements peerpb.PeerServer.
func (s *service) Pair(ctx context.Context, in *peerpb.PairRequest) (*peerpb.Empty, error) {
	p, key, err := s.pairingOf(ctx)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(in.Secret)
	accept := &mirrorpb.PeerChange_Accept{Id: p.Id, SecretHash: hash[:], PublicKey: key, Addresses: in.Addresses}
	return &peerpb.Empty{}, s.Cluster.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Accept_{Accept: accept}})
}

// Describe implements peerpb.PeerServer. A secondary adopts the caller's error as its own. If the
// caller claims to be primary too, this site's job becomes due, which reports that.
func (s *service) Describe(ctx context.Context, in *peerpb.Summary) (*peerpb.Summary, error) {
	pairing, st, err := s.open(ctx, in.Mirror)
	if err != nil {
		return nil, err
	}
	site, err := s.Cluster.Peers(ctx, false)
	if err != nil || st == nil {
		return &peerpb.Summary{KnowsTrees: true, RequiresEncryption: site.GetRequiresEncryption()}, err
	}
	m := st.Mirror
	resting := m.Standoff == mirrorpb.Standoff_NONE && len(m.Unsent) == 0 && !m.NeedsPoint(st.Now)
	report := &mirrorpb.Change_Report{}
	if in.Error != "" {
		report.Error = mirrorpb.PeerError(m.Peer, in.Error)
	}
	switch { // if a step fails, the caller's next attempt repeats it
	case m.Role == mirrorpb.Role_SECONDARY && m.Error != report.Error:
		_ = s.step(ctx, m, &mirrorpb.Change{Pairing: pairing, Step: &mirrorpb.Change_Report_{Report: report}})
	case resting && m.Role == mirrorpb.Role_PRIMARY && in.Summary.GetRole() == mirrorpb.Role_PRIMARY:
		_ = s.step(ctx, m, &mirrorpb.Change{Pairing: pairing, Step: &mirrorpb.Change_Request{Request: &mirrorpb.Change_Empty{}}})
	}
	return &peerpb.Summary{Summary: m.Summary(), Generation: st.GetGeneration(), KnowsTrees: true, UsesTrees: m.Trees,
		RequiresEncryption: site.RequiresEncryption}, nil
}

// Offer implements peerpb.PeerServer.
func (s *service) Offer(ctx context.Context, in *mirrorpb.Offer) (*mirrorpb.Incoming, error) {
	pairing, st, err := s.open(ctx, in.Mirror)
	if err != nil {
		return nil, err
	}
	m := st.GetMirror()
	resumes := bytes.Equal(m.GetIncoming().GetPoint().GetId(), in.Point) && m.GetTrees() == (in.Tree != nil)
	if m != nil && m.Role != mirrorpb.Role_PRIMARY && !resumes && m.Point(in.Base) != nil {
		if err := s.settle(ctx, st); err != nil { // the step may roll the volumes back
			return nil, err
		}
	}
	if st, err = s.Cluster.Change(ctx, &mirrorpb.Change{Mirror: in.Mirror, Pairing: pairing, Step: &mirrorpb.Change_Begin{Begin: in}}); err != nil {
		return nil, err
	}
	return &mirrorpb.Incoming{Volumes: st.Mirror.Incoming.GetVolumes()}, nil
}

// Commit implements peerpb.PeerServer.
func (s *service) Commit(ctx context.Context, in *peerpb.CommitRequest) (*peerpb.Empty, error) {
	pairing, st, err := s.open(ctx, in.Mirror)
	switch m := st.GetMirror(); {
	case err != nil:
		return nil, err
	case m.GetIncoming() == nil || m.Role != mirrorpb.Role_SECONDARY || !bytes.Equal(m.Incoming.Point.Id, in.Point):
		return nil, errObsolete
	case m.Trees && in.Writers == nil: // a forced promotion could not block the primary's clients
		return nil, refusef("the sending site is %v; upgrade all of its hosts", release.ErrTooOld)
	}
	commit := &mirrorpb.Change{Pairing: pairing, Generation: in.Generation, Step: &mirrorpb.Change_Commit{Commit: in.Point}}
	if len(in.Writers.GetList()) > 0 {
		commit.Writers = in.Writers
	}
	return &peerpb.Empty{}, s.stepIdle(ctx, st, commit)
}

// Yield implements peerpb.PeerServer.
func (s *service) Yield(ctx context.Context, in *peerpb.Summary) (*peerpb.Summary, error) {
	pairing, _, err := s.open(ctx, in.Mirror)
	if err != nil {
		return nil, err
	}
	st, err := s.Cluster.Change(ctx, &mirrorpb.Change{Mirror: in.Mirror, Pairing: pairing, Step: &mirrorpb.Change_Yield{Yield: in.Summary}})
	if err != nil {
		return nil, err
	}
	return &peerpb.Summary{Summary: st.Mirror.Summary()}, nil
}
