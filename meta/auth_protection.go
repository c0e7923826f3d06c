package meta

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/sealed"
	"pstorage/meta/trust/transport"
)

const (
	// returnTimeout is how long machines may take to come back once their plain connections were
	// ended.
	returnTimeout = 3 * time.Second
	// protectionInterval is how often a server checks who may talk to the cluster. Connections of a
	// revoked node, and plain ones in a cluster that was closed, live that long at most.
	protectionInterval = time.Second
	// authorityName is the name under which the authority's private key is sealed. No account can have
	// it. Part of the format.
	authorityName = "\x00authority"
	// maxJudgement bounds the file that is read: 16,384 nodes may be revoked.
	maxJudgement = 1 << 20
)

// judgement is what the state says about who may connect. The folder has a copy in a JSON file,
// since the state is available only some time after a start. Part of the format.
type judgement struct {
	Applied     uint64      `json:"applied"`  // the entry of the log that it follows from
	Revision    uint64      `json:"revision"` // fsmpb.Protection
	Mode        uint32      `json:"mode"`
	CRC         bool        `json:"crc,omitempty"`
	Certificate []byte      `json:"certificate,omitempty"` // of the authority
	Sealed      []byte      `json:"sealed,omitempty"`      // its private key
	Revoked     []uuid.UUID `json:"revoked,omitempty"`     // sorted by bytes
	// Next and Former are authorities before and after they sign, and Generation counts their changes
	// (auth_rotation.go).
	Next       *sealedAuthority `json:"next,omitempty"`
	Former     *sealedAuthority `json:"former,omitempty"`
	Leaving    bool             `json:"leaving,omitempty"` // all nodes still accept the former one
	Generation uint64           `json:"generation,omitempty"`
}

type sealedAuthority struct {
	Certificate []byte `json:"certificate"`
	Sealed      []byte `json:"sealed"`
}

// authorities returns those that metadata servers accept. The first one signs.
func (j *judgement) authorities() []sealedAuthority {
	all := []sealedAuthority{{j.Certificate, j.Sealed}}
	for _, other := range []*sealedAuthority{j.Next, j.Former} {
		if other != nil {
			all = append(all, *other)
		}
	}
	return all
}

// told returns the certificates of the authorities that all nodes accept.
func (j *judgement) told() (all [][]byte) {
	for _, a := range j.authorities() {
		if former := j.Former != nil && bytes.Equal(a.Certificate, j.Former.Certificate); !former || j.Leaving {
			all = append(all, a.Certificate)
		}
	}
	return all
}

// protection is how a metadata server proves its identity, and which nodes it accepts.
//
// It has the authority's key, so it signs its own certificate. That cannot expire while the server
// is off, and needs no leader.
type protection struct {
	dir      string
	identity *identity
	key      *clusterKey
	log      *slog.Logger
	strict   atomic.Bool // plain connections are refused in any case
	endpoint *transport.Endpoint
	now      atomic.Pointer[judgement]
	since    atomic.Pointer[time.Time] // when plain connections were ended, if this process did that

	following sync.Mutex // one goroutine at a time follows the state
	mu        sync.Mutex
	own       []*trust.Credentials // by each of the authorities; by the one that signs first
}

// loadProtection reads the folder's copy.
func loadProtection(dir string, id *identity, key *clusterKey, log *slog.Logger) (*protection, error) {
	p := &protection{dir: dir, identity: id, key: key, log: log}
	j, err := readJudgement(dir)
	if err != nil {
		return nil, err
	}
	p.now.Store(j)
	p.endpoint = &transport.Endpoint{Node: &trust.Node{Credentials: p.credentials, Others: p.others, Revoked: p.revoked}, Mode: p.mode,
		CRC: func() bool { return p.now.Load().CRC }, Log: log}
	return p, nil
}

func readJudgement(dir string) (*judgement, error) {
	data, err := smallfile.Read(filepath.Join(dir, protectionFile), smallfile.DefaultLimit)
	if errors.Is(err, os.ErrNotExist) {
		return &judgement{}, nil
	}
	if err != nil {
		return nil, err
	}
	if data, _, err = smallfile.UnsealJSON(data); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", protectionFile, ErrProtection, err)
	}
	return parseJudgement(data)
}

// IsClosed tells whether the cluster of a folder's metadata server talks only to nodes that prove
// their identity, as far as the folder knows. Such a server may listen beyond loopback.
func IsClosed(dir string) bool {
	j, err := readJudgement(dir)
	return err == nil && j.Mode == fsm.ModeClosed
}

// parseJudgement fails if it does not understand the whole file: to ignore a part could open a
// closed cluster.
func parseJudgement(data []byte) (*judgement, error) {
	j := &judgement{}
	if len(data) > maxJudgement || json.Unmarshal(data, j) != nil || j.Mode > fsm.ModeClosed || j.Mode != fsm.ModeOpen && len(j.Certificate) == 0 {
		return nil, fmt.Errorf("%s: %w", protectionFile, ErrProtection)
	}
	return j, nil
}

func (j *judgement) encode() ([]byte, error) { return json.MarshalIndent(j, "", "  ") }

// prove makes a client prove this server's identity.
func (p *protection) prove() client.Option {
	return client.WithDialOptions(grpc.WithTransportCredentials(p.endpoint.GRPC(trust.Metadata)))
}

// proveFrom is prove for the stopped server of a folder.
func proveFrom(dir string, id *identity) (client.Option, error) {
	log := slog.New(slog.DiscardHandler)
	p, err := loadProtection(dir, id, loadKey(dir, log), log)
	if err != nil {
		return nil, err
	}
	return p.prove(), nil
}

func (p *protection) mode() transport.Mode {
	if p.strict.Load() {
		return transport.Closed
	}
	return transport.Mode(p.now.Load().Mode)
}

func (p *protection) revoked(node uuid.UUID) bool {
	_, found := slices.BinarySearchFunc(p.now.Load().Revoked, node, compareIDs)
	return found
}

func compareIDs(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) }

// credentials returns the server's own credentials. It signs them again before they expire.
func (p *protection) credentials() (*trust.Credentials, error) {
	all, err := p.allCredentials()
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// others returns the server's credentials by the authorities that do not sign, for nodes that know
// no other.
func (p *protection) others() []*trust.Credentials {
	all, err := p.allCredentials()
	if err != nil {
		return nil
	}
	return all[1:]
}

func (p *protection) allCredentials() ([]*trust.Credentials, error) {
	j := p.now.Load()
	if len(j.Certificate) == 0 {
		return nil, fmt.Errorf("%w: %w", trust.ErrNoCredentials, fsm.ErrNoAuthority)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now, authorities := time.Now(), j.authorities()
	same := func(have *x509.Certificate, want sealedAuthority) bool {
		return bytes.Equal(have.Raw, want.Certificate)
	}
	if p.own != nil && slices.EqualFunc(p.own[0].Authorities, authorities, same) && !p.own[0].Due(now) {
		return p.own, nil
	}
	var own []*trust.Credentials
	for i, a := range authorities {
		c, err := p.certify(a, authorities, j.Generation, now)
		switch {
		case err == nil:
			own = append(own, c)
		case i == 0:
			return nil, fmt.Errorf("the metadata server cannot load its credentials: %w", err)
		default:
			p.log.Debug("no certificate from the other authority", "error", err) // that has expired
		}
	}
	p.own = own
	return own, nil
}

func (p *protection) certify(by sealedAuthority, accepted []sealedAuthority, generation uint64, now time.Time) (*trust.Credentials, error) {
	return p.sign(by, accepted, trust.Identity{Cluster: p.identity.ClusterID, Node: trust.MetadataServerNode(p.identity.ClusterID, p.identity.Node),
		Roles: trust.Metadata, Generation: generation, Machine: fmt.Sprintf("metadata server %d", p.identity.Node), ClusterName: p.identity.Cluster}, now)
}

// sign makes credentials with a new key for an identity.
func (p *protection) sign(by sealedAuthority, accepted []sealedAuthority, id trust.Identity, now time.Time) (*trust.Credentials, error) {
	authority, err := p.open(by)
	if err != nil {
		return nil, err
	}
	request, err := trust.NewRequest()
	if err != nil {
		return nil, err
	}
	certificate, err := authority.Sign(request.Bytes(), id, now)
	if err != nil {
		return nil, err
	}
	var certificates [][]byte
	for _, a := range accepted {
		certificates = append(certificates, a.Certificate)
	}
	return request.Fulfill(certificate, certificates)
}

// open returns a certificate authority with its private key.
func (p *protection) open(a sealedAuthority) (*trust.Authority, error) {
	key, err := p.key.held()
	if err != nil {
		return nil, err
	}
	private, err := sealed.Open(key, authorityName, a.Sealed)
	if err != nil {
		return nil, fmt.Errorf("key of the certificate authority: %w", err)
	}
	return trust.ParseAuthority(a.Certificate, private)
}

// newAuthority makes an authority, sealed with the cluster's key.
func newAuthority(k *clusterKey, id *identity) (*fsmpb.Authority, error) {
	key, err := k.held()
	if err != nil {
		return nil, err
	}
	authority, err := trust.NewAuthority(id.ClusterID, id.Cluster, time.Now())
	if err != nil {
		return nil, err
	}
	private, err := authority.Key()
	if err != nil {
		return nil, err
	}
	box, err := sealed.Seal(key, authorityName, private)
	return &fsmpb.Authority{Certificate: authority.Certificate(), Sealed: box}, err
}

// judgementOf reads the state. It does not list removed metadata servers as revoked: they have to
// learn that they were removed, and could sign themselves another certificate anyway.
func judgementOf(v *fsm.View) *judgement {
	p := v.Protection()
	j := &judgement{Applied: v.Applied(), Revision: p.Revision, Mode: p.Mode, CRC: p.Crc,
		Certificate: p.GetAuthority().GetCertificate(), Sealed: p.GetAuthority().GetSealed()}
	j.Next, j.Former, j.Leaving, j.Generation = boxOf(p.Next), boxOf(p.Former), p.Leaving, p.Generation
	for _, n := range v.CertifiedNodes() {
		if n.Revoked != 0 {
			j.Revoked = append(j.Revoked, uuid.UUID(n.Id))
		}
	}
	return j // sorted, as the state is
}

func boxOf(a *fsmpb.Authority) *sealedAuthority {
	if a == nil {
		return nil
	}
	return &sealedAuthority{a.Certificate, a.Sealed}
}

// follow applies what the state says, and closes connections that are not allowed any more. It does
// not go back to an older state than the folder's copy, as the state machine has while it is
// rebuilt from the log. If it cannot write the folder's copy, the change holds until the server is
// restarted.
func (p *protection) follow(view func(func(*fsm.View) error) error) error {
	p.following.Lock()
	defer p.following.Unlock()
	var next *judgement
	if err := view(func(v *fsm.View) error { next = judgementOf(v); return nil }); err != nil {
		return err
	}
	have := p.now.Load()
	unknown := len(next.Certificate) == 0 && len(have.Certificate) > 0 // the state machine has not got as far yet
	if unknown || next.Applied < have.Applied || same(have, next) {
		return nil
	}
	p.now.Store(next)
	if have.Mode == fsm.ModeOpen && next.Mode != fsm.ModeOpen {
		p.since.Store(new(time.Now()))
		p.endpoint.EndPlain()
	}
	if ended := p.endpoint.Recheck(); ended > 0 {
		p.log.Info("closed connections that are no longer authorized", "connections", ended)
	}
	return keepJudgement(p.dir, next)
}

func keepJudgement(dir string, j *judgement) error {
	data, err := j.encode()
	if err != nil {
		return err
	}
	return writeWhole(dir, protectionFile, smallfile.SealJSON(data))
}

// same tells whether two judgements agree, apart from the entry that they follow from.
func same(a, b *judgement) bool {
	x, y := *a, *b
	x.Applied, y.Applied = 0, 0
	return reflect.DeepEqual(x, y)
}

// status tells an administrator how connections are protected.
func (p *protection) status() *metapb.Protection {
	j := p.now.Load()
	return &metapb.Protection{Mode: j.Mode, Crc: j.CRC}
}

// Protection implements leader's protector.
func (t *term) Protection() *metapb.Protection {
	j := t.protection.now.Load()
	p := &metapb.Protection{Revision: j.Revision, Mode: j.Mode, Crc: j.CRC}
	for _, id := range j.Revoked {
		p.Revoked = append(p.Revoked, id[:])
	}
	return p
}

// Node implements leader's protector.
func (t *term) Node() *trust.Node { return t.protection.endpoint.Node }

// proves returns the revision that this server goes by once it can prove its identity, else 0.
func (p *protection) proves() uint64 {
	if _, err := p.credentials(); err != nil {
		return 0
	}
	return p.now.Load().Revision
}

// judge follows the state until the server ends.
func (s *Server) judge(ctx context.Context) {
	defer close(s.judged)
	for {
		if err := s.protection.follow(s.View); err != nil {
			s.log.Warn("cannot store the authentication mode", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.failed:
			return
		case <-time.After(protectionInterval):
		}
	}
}
