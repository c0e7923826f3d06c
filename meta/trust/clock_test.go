package trust

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/google/uuid"
)

func TestWrongClocksLockNobodyOutForGood(t *testing.T) {
	now, cluster := time.Now(), uuid.New()
	ahead := now.Add(60 * 24 * time.Hour)
	authority, err := NewAuthority(cluster, "pcs1", ahead)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(node uuid.UUID, at time.Time) *Credentials {
		request, _ := NewRequest()
		der, err := authority.Sign(request.Bytes(), Identity{Cluster: cluster, Node: node, Roles: Metadata}, at)
		if err != nil {
			t.Fatal(err)
		}
		c, err := request.Fulfill(der, [][]byte{authority.Certificate()})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	own, future := issue(uuid.New(), now), issue(uuid.New(), ahead)
	judge := &Node{Credentials: func() (*Credentials, error) { return own, nil }}
	machine := []*x509.Certificate{future.Certificate}
	server := []*x509.Certificate{issue(MetadataServerNode(cluster, 1), ahead).Certificate}
	if !future.Due(now) {
		t.Error("a certificate from the future is not due")
	}
	_, renewal := judge.VerifyExpired(machine)
	_, use := judge.Verify(machine, Metadata)
	for what, c := range map[string]struct{ got, want error }{
		"renewal":                        {renewal, nil},
		"use":                            {use, ErrClock},
		"a metadata server":              {judge.verifyServer(server, Control, Metadata), nil},
		"a metadata server in Raft":      {judge.verifyServer(server, Raft, Metadata), ErrClock},
		"a machine as a metadata server": {judge.verifyServer(machine, Control, Metadata), ErrClock},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}
