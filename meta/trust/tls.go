package trust

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
)

// Protocols that nodes speak with each other. Each is asked for by name in the handshake (ALPN), so
// nobody who was let in for one gets at another. Part of the format.
const (
	Control = "h2"                // gRPC
	Raft    = "pstorage-raft"     // between metadata servers
	Data    = "pstorage-data"     // package cs/wire, encrypted
	DataCRC = "pstorage-data-crc" // the same, plain after the handshake; who asks for it takes Data, too
	Join    = "pstorage-join"     // package join; the one that needs no certificate
)

// Access says which protocols are served, and for each which roles a peer needs one of.
type Access map[string]Roles

// Has tells whether the protocol is served.
func (a Access) Has(protocol string) bool { _, ok := a[protocol]; return ok }

// Without returns the access without a protocol.
func (a Access) Without(protocol string) Access {
	rest := Access{}
	maps.Copy(rest, a)
	delete(rest, protocol)
	return rest
}

// ClientTLS is the configuration to speak the protocol with a node that has one of the roles.
func (n *Node) ClientTLS(protocol string, roles Roles) *tls.Config {
	config := n.tls()
	config.NextProtos = []string{protocol}
	if protocol == DataCRC {
		config.NextProtos = append(config.NextProtos, Data)
	}
	if own, err := n.Credentials(); err == nil {
		config.ServerName = NameOf(Fingerprint(own.Authorities[0].Raw))
	}
	config.InsecureSkipVerify = true // what that does is about host names; VerifyConnection does the rest
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return n.certificate(false, func(signer *x509.Certificate) bool {
			return slices.ContainsFunc(request.AcceptableCAs, func(subject []byte) bool { return bytes.Equal(subject, signer.RawSubject) })
		})
	}
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if !slices.Contains(config.NextProtos, s.NegotiatedProtocol) {
			return fmt.Errorf("%q: %w", protocol, ErrProtocol)
		}
		return n.verifyServer(s.PeerCertificates, protocol, roles)
	}
	return config
}

// ServerTLS is the configuration to serve the protocols.
func (n *Node) ServerTLS(access Access) *tls.Config {
	config := n.tls()
	for protocol := range access {
		config.NextProtos = append(config.NextProtos, protocol)
	}
	slices.Sort(config.NextProtos)
	slices.Reverse(config.NextProtos) // DataCRC before Data: the first that the client offers, too, is spoken
	if own, err := n.Credentials(); err == nil {
		config.ClientCAs = own.roots
	}
	config.ClientAuth = tls.RequestClientCert // who joins has none; VerifyConnection demands it of all others
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return n.certificate(slices.Contains(hello.SupportedProtos, Join),
			func(signer *x509.Certificate) bool { return NameOf(Fingerprint(signer.Raw)) == hello.ServerName })
	}
	config.VerifyConnection = func(s tls.ConnectionState) error { return n.admit(s, access) }
	return config
}

// admit tells whether a client may speak the protocol that it asked for.
func (n *Node) admit(s tls.ConnectionState, access Access) error {
	roles, served := access[s.NegotiatedProtocol]
	if !served {
		return fmt.Errorf("%q: %w", s.NegotiatedProtocol, ErrProtocol)
	}
	if s.NegotiatedProtocol == Join { // package join checks what comes
		return nil
	}
	_, err := n.Verify(s.PeerCertificates, roles)
	return err
}

// tls is what clients and servers have in common. Without tickets, every connection shows its
// certificate again, and a server sends nothing of its own accord after the handshake. Small
// records at first would help browsers only.
func (n *Node) tls() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true, Time: n.now}
}

// certificate is the node's as it is now, by an authority that the other side knows, if there is
// one. A machine that joins also gets the authorities': it knows one by its fingerprint, if it
// knows anything.
func (n *Node) certificate(withAuthorities bool, known func(signer *x509.Certificate) bool) (*tls.Certificate, error) {
	c, err := n.Credentials()
	if err != nil {
		return nil, err
	}
	if n.Others != nil && !known(c.signer) {
		for _, other := range n.Others() {
			if known(other.signer) {
				c = other
			}
		}
	}
	out := &tls.Certificate{Certificate: [][]byte{c.Certificate.Raw}, PrivateKey: c.Key, Leaf: c.Certificate}
	if withAuthorities {
		for _, authority := range c.Authorities {
			out.Certificate = append(out.Certificate, authority.Raw)
		}
	}
	return out, nil
}
