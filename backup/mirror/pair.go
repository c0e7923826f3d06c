package mirror

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/backup/mirror/peerpb"
	"pstorage/meta/mirrorpb"
)

// A token is tokenPrefix followed by unpadded URL-safe Base64 of:
//
//	0  4  CRC-32 (IEEE, big-endian) of the rest, which catches a token that was copied incompletely
//	4     peerpb.Token
const (
	tokenPrefix = "pstorage-mirror-1."
	secretSize  = 32
	// MaxToken is the length of the longest token.
	MaxToken = 8 << 10
)

var errBadToken = status.Error(codes.InvalidArgument, "the token is incomplete or was not issued by mirror invite")

func encodeToken(t *peerpb.Token) (string, error) {
	body, err := proto.Marshal(t)
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(append(sum, body...)), err
}

func decodeToken(text string) (*peerpb.Token, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	if !ok || len(text) > MaxToken {
		return nil, errBadToken
	}
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	t := &peerpb.Token{}
	if err != nil || len(data) < crc32.Size || binary.BigEndian.Uint32(data) != crc32.ChecksumIEEE(data[crc32.Size:]) ||
		proto.Unmarshal(data[crc32.Size:], t) != nil {
		return nil, errBadToken
	}
	if len(t.Pairing) != mirrorpb.IDSize || len(t.PublicKey) != ed25519.PublicKeySize || len(t.Secret) != secretSize || len(t.Addresses) == 0 {
		return nil, errBadToken
	}
	return t, nil
}

// Pairing describes this site's side of a new pairing.
type Pairing struct {
	Name      string   // of the peer
	Addresses []string // at which the peer reaches this site
	Listen    []string
	Directory string
}

func (p Pairing) record(id []byte) *mirrorpb.Peer {
	return &mirrorpb.Peer{Name: p.Name, Id: id, PrivateKey: random(ed25519.SeedSize), Listen: p.Listen, Directory: p.Directory}
}

// Invite returns a token with which one other cluster can pair with this one.
func (s *Site) Invite(ctx context.Context, p Pairing, lifetime time.Duration) (string, error) {
	peer, secret := p.record(NewID()), random(secretSize)
	hash := sha256.Sum256(secret)
	peer.SecretHash = hash[:]
	token, err := encodeToken(&peerpb.Token{Pairing: peer.Id, PublicKey: publicKey(peer.PrivateKey), Secret: secret, Addresses: p.Addresses})
	if err != nil {
		return "", err
	}
	add := &mirrorpb.PeerChange_Add{Peer: peer, Lifetime: int64(lifetime / time.Second)}
	if err := s.Cluster.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Add_{Add: add}}); err != nil {
		return "", err
	}
	return token, nil
}

// Join redeems a token. It stores this site's key before the peer pins it, so a repeated call
// completes the pairing after any interruption.
func (s *Site) Join(ctx context.Context, p Pairing, token string) error {
	t, err := decodeToken(token)
	if err != nil {
		return err
	}
	peer := p.record(t.Pairing)
	peer.PublicKey, peer.Addresses = t.PublicKey, t.Addresses
	if err := s.Cluster.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Add_{Add: &mirrorpb.PeerChange_Add{Peer: peer}}}); err != nil {
		return err
	}
	if peer, err = s.findPeer(ctx, func(stored *mirrorpb.Peer) bool { return bytes.Equal(stored.Id, t.Pairing) }); err != nil {
		return err
	}
	if peer == nil {
		return refusef("peer %s was removed concurrently", p.Name)
	}
	err = s.persist(ctx, func() (bool, error) {
		return false, s.call(peer, func(l *link) error {
			_, err := ask(ctx, l, l.Pair, &peerpb.PairRequest{Secret: t.Secret, Addresses: p.Addresses})
			return err
		})
	})
	if err != nil {
		return err
	}
	return s.Cluster.ChangePeer(ctx, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Accept_{Accept: &mirrorpb.PeerChange_Accept{Id: t.Pairing}}})
}

// findPeer returns a pairing with its private key, or nil.
func (s *Site) findPeer(ctx context.Context, matches func(*mirrorpb.Peer) bool) (*mirrorpb.Peer, error) {
	list, err := s.Cluster.Peers(ctx, true)
	if i := slices.IndexFunc(list.GetPeers(), matches); i >= 0 {
		return list.Peers[i], err
	}
	return nil, err
}
