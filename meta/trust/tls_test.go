package trust

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/google/uuid"
)

// shake lets a client and a server meet, and returns what each makes of the other.
func shake(client, server *tls.Config) (clientErr, serverErr error) {
	near, far := net.Pipe()
	done := make(chan error, 1)
	go func() {
		defer far.Close()
		done <- tls.Server(far, server).Handshake()
	}()
	c := tls.Client(near, client)
	if clientErr = c.Handshake(); clientErr == nil {
		_, clientErr = c.Read(make([]byte, 1)) // the server's verdict comes after the client's handshake
	}
	near.Close()
	return clientErr, <-done
}

func TestBothSidesProveWhoTheyAre(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	ours := newCluster(t, "pcs1")
	server, client := ours.join("server", Metadata|Chunks, noon), ours.join("client", Client, noon)
	foreign := newCluster(t, "pcs2").join("client", Client|Metadata, noon)
	access := Access{Control: Client, Data: Chunks, Join: 0}
	for what, test := range map[string]struct {
		client, server *Credentials
		protocol       string
		needed         Roles
		after          time.Duration
		revoked        uuid.UUID
		clientErr      error // of the client about the server
		serverErr      error
	}{
		"two nodes":                   {client: client, server: server, protocol: Control, needed: Metadata},
		"a client in a server's role": {client: client, server: client, protocol: Control, needed: Metadata, clientErr: ErrRole},
		"a foreign server":            {client: client, server: foreign, protocol: Control, needed: Metadata, clientErr: ErrForeign},
		"a foreign client":            {client: foreign, server: server, protocol: Control, needed: Metadata, clientErr: ErrForeign},
		"a role too few":              {client: client, server: server, protocol: Data, needed: Metadata, serverErr: ErrRole},
		"all expired":                 {client: client, server: server, protocol: Control, needed: Metadata, after: NodeTime + time.Hour, clientErr: ErrExpired},
		"a revoked client":            {client: client, server: server, protocol: Control, needed: Metadata, revoked: client.Identity.Node, serverErr: ErrRevoked},
	} {
		now := noon.Add(test.after)
		clientErr, serverErr := shake(node(test.client, now).ClientTLS(test.protocol, test.needed), node(test.server, now, test.revoked).ServerTLS(access))
		if test.clientErr != nil && !errors.Is(clientErr, test.clientErr) {
			t.Errorf("%s: the client says %v; want %v", what, clientErr, test.clientErr)
		}
		if test.clientErr == nil && !errors.Is(serverErr, test.serverErr) {
			t.Errorf("%s: the server says %v; want %v", what, serverErr, test.serverErr)
		}
	}
}

func TestWithoutACertificateNobodyGetsAnywhereButToJoin(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 2)
	server := node(newCluster(t, "pcs1").join("server", Metadata, noon), noon).ServerTLS(Access{Control: Everything, Join: 0})
	for protocol, want := range map[string]error{Join: nil, Control: ErrAnonymous, "": ErrProtocol} {
		client := &tls.Config{InsecureSkipVerify: true}
		if protocol != "" {
			client.NextProtos = []string{protocol}
		}
		if _, err := shake(client, server); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", protocol, err, want)
		}
	}
	if _, err := shake(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{Raft}}, server); err == nil {
		t.Error("a protocol that is not served is spoken")
	}
	if _, err := shake(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{Join}, MaxVersion: tls.VersionTLS12}, server); err == nil {
		t.Error("TLS 1.2 is spoken")
	}
}
