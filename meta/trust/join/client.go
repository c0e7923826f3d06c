package join

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"time"

	"pstorage/meta/trust"
	"pstorage/meta/trust/spake2plus"
)

// Rounds of PBKDF2 that a machine takes part in. No cluster was made with fewer; more would keep
// the machine busy for a server's fun.
const (
	minRounds = 100_000
	maxRounds = 10_000_000
	hashSize  = 32
)

// Machine is what joins, and where.
type Machine struct {
	Cluster string
	Name    string
	Roles   trust.Roles
}

// Client is the machine's side of one exchange.
type Client struct {
	cluster     string
	password    string
	channel     []byte
	request     *trust.Request
	application Application

	first       Message
	prover      *spake2plus.Prover
	confirmed   bool // the server knows the password; or it need not
	credentials *trust.Credentials
}

func newClient(m Machine, request *trust.Request) *Client {
	return &Client{cluster: m.Cluster, request: request, application: Application{request.Bytes(), m.Name, m.Roles.String()}}
}

// ByPassword begins an exchange on the connection of which channel is unique.
func ByPassword(m Machine, request *trust.Request, password string, channel []byte) *Client {
	c := newClient(m, request)
	c.password, c.channel, c.first = password, channel, &Begin{version, m.Cluster}
	return c
}

// ByToken begins an exchange with a server that was found to be the token's.
func ByToken(m Machine, request *trust.Request, t Token) *Client {
	c := newClient(m, request)
	c.first, c.confirmed = &Claim{version, m.Cluster, t.ID[:], t.Secret[:], c.application}, true
	return c
}

// ByCertificate begins an exchange on a connection on which both sides have shown theirs.
func ByCertificate(request *trust.Request) *Client {
	c := newClient(Machine{}, request)
	c.first, c.confirmed = &Renewal{version, c.application}, true
	return c
}

// Next takes the server's message, nil at first, and returns what is sent next; nil at the end,
// when there are Credentials.
func (c *Client) Next(m Message) (Message, error) {
	if m == nil {
		return c.first, nil
	}
	switch m := m.(type) {
	case *Refused:
		return nil, m
	case *Salt:
		return c.share(m)
	case *Answer:
		return c.confirm(m)
	case *Issued:
		return nil, c.take(m)
	}
	return nil, ErrProtocol
}

// Credentials are what the exchange has led to; nil before its end.
func (c *Client) Credentials() *trust.Credentials { return c.credentials }

func (c *Client) share(m *Salt) (Message, error) {
	if c.password == "" || c.prover != nil {
		return nil, ErrProtocol
	}
	if m.Rounds < minRounds || m.Rounds > maxRounds {
		return nil, fmt.Errorf("the server requires %d password hashing rounds: %w", m.Rounds, ErrProtocol)
	}
	hash, err := pbkdf2.Key(sha256.New, c.password, m.Salt, int(m.Rounds), hashSize)
	if err != nil {
		return nil, err
	}
	secrets, err := spake2plus.Derive(hash)
	if err != nil {
		return nil, err
	}
	if c.prover, err = spake2plus.NewProver(secrets, namesOf(c.cluster, c.channel)); err != nil {
		return nil, err
	}
	return &Share{c.prover.Share()}, nil
}

// confirm says nothing more if the server does not know the password.
func (c *Client) confirm(m *Answer) (Message, error) {
	if c.prover == nil || c.confirmed {
		return nil, ErrProtocol
	}
	confirmation, _, err := c.prover.Confirm(m.Share, m.Confirmation)
	if err != nil {
		return nil, ErrPassword
	}
	c.confirmed = true
	return &Confirm{confirmation, c.application}, nil
}

func (c *Client) take(m *Issued) error {
	if !c.confirmed {
		return ErrProtocol
	}
	credentials, err := c.request.Fulfill(m.Certificate, m.Authorities)
	if err != nil {
		return err
	}
	if now := time.Now(); now.Before(credentials.Certificate.NotBefore) || now.After(credentials.Certificate.NotAfter) {
		return fmt.Errorf("%w: the cluster's date is %v, and this host's is %v", trust.ErrClock,
			credentials.Certificate.NotBefore.Add(24*time.Hour).UTC().Format(time.DateOnly), now.UTC().Format(time.DateOnly))
	}
	c.credentials = credentials
	return nil
}
