package join

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Limits and constants of the format.
const (
	version        = 1
	maxMessage     = 16 << 10
	maxAuthorities = 8
)

// Message is what one side says to the other.
type Message interface {
	kind() byte
	fields(*codec) // in their order; the codec reads or writes them
}

// The messages; see the package comment.
type (
	// Begin asks for the salt.
	Begin struct {
		Version uint32
		Cluster string
	}
	// Share begins SPAKE2+.
	Share struct{ Share []byte }
	// Confirm ends it.
	Confirm struct {
		Confirmation []byte
		Application
	}
	// Claim shows a token.
	Claim struct {
		Version    uint32
		Cluster    string
		ID, Secret []byte
		Application
	}
	// Renewal asks for a new certificate in the place of the one that the connection has shown.
	Renewal struct {
		Version uint32
		Application
	}

	// Salt says how the password is hashed.
	Salt struct {
		Salt   []byte
		Rounds uint32
	}
	// Answer is the server's part of SPAKE2+.
	Answer struct{ Share, Confirmation []byte }
	// Issued has the certificate, and those of the cluster's authorities.
	Issued struct {
		Certificate []byte
		Authorities [][]byte
	}
	// Refused ends the exchange without one.
	Refused struct {
		Reason  uint32
		Wait    uint32 // seconds
		Address string // of the server that can do it
		Text    string
	}
)

func (*Begin) kind() byte   { return 1 }
func (*Share) kind() byte   { return 2 }
func (*Confirm) kind() byte { return 3 }
func (*Claim) kind() byte   { return 4 }
func (*Renewal) kind() byte { return 5 }
func (*Salt) kind() byte    { return 16 }
func (*Answer) kind() byte  { return 17 }
func (*Issued) kind() byte  { return 18 }
func (*Refused) kind() byte { return 19 }

// messageOf returns an empty message; nil: there is no such kind.
func messageOf(kind byte) Message {
	for _, m := range []Message{&Begin{}, &Share{}, &Confirm{}, &Claim{}, &Renewal{}, &Salt{}, &Answer{}, &Issued{}, &Refused{}} {
		if m.kind() == kind {
			return m
		}
	}
	return nil
}

func (m *Begin) fields(c *codec)   { c.number(&m.Version); c.text(&m.Cluster) }
func (m *Share) fields(c *codec)   { c.bytes(&m.Share) }
func (m *Salt) fields(c *codec)    { c.bytes(&m.Salt); c.number(&m.Rounds) }
func (m *Answer) fields(c *codec)  { c.bytes(&m.Share); c.bytes(&m.Confirmation) }
func (m *Renewal) fields(c *codec) { c.number(&m.Version); m.Application.fields(c) }

func (m *Confirm) fields(c *codec) { c.bytes(&m.Confirmation); m.Application.fields(c) }

func (m *Claim) fields(c *codec) {
	c.number(&m.Version)
	c.text(&m.Cluster)
	c.bytes(&m.ID)
	c.bytes(&m.Secret)
	m.Application.fields(c)
}

func (m *Issued) fields(c *codec) {
	c.bytes(&m.Certificate)
	n := uint32(len(m.Authorities))
	if c.number(&n); n > maxAuthorities {
		c.fail()
		return
	}
	if c.reading {
		m.Authorities = make([][]byte, n)
	}
	for i := range m.Authorities {
		c.bytes(&m.Authorities[i])
	}
}

func (m *Refused) fields(c *codec) {
	c.number(&m.Reason)
	c.number(&m.Wait)
	c.text(&m.Address)
	c.text(&m.Text)
}

func (a *Application) fields(c *codec) {
	c.bytes(&a.Request)
	c.text(&a.Machine)
	c.text(&a.Roles)
}

// codec reads or writes fields, so that one list of them is both. After a failure it does nothing.
type codec struct {
	reading bool
	p       []byte // written, or still to be read
	failed  bool
}

func (c *codec) fail() { c.failed, c.p = true, nil }

func (c *codec) number(n *uint32) {
	switch {
	case !c.reading:
		c.p = binary.LittleEndian.AppendUint32(c.p, *n)
	case len(c.p) < 4:
		c.fail()
	default:
		*n, c.p = binary.LittleEndian.Uint32(c.p), c.p[4:]
	}
}

func (c *codec) bytes(b *[]byte) {
	if !c.reading {
		if len(*b) > maxMessage {
			c.fail()
			return
		}
		c.p = append(binary.LittleEndian.AppendUint16(c.p, uint16(len(*b))), *b...)
		return
	}
	if len(c.p) < 2 || len(c.p)-2 < int(binary.LittleEndian.Uint16(c.p)) {
		c.fail()
		return
	}
	n := 2 + int(binary.LittleEndian.Uint16(c.p))
	*b, c.p = c.p[2:n:n], c.p[n:]
}

func (c *codec) text(s *string) {
	b := []byte(*s)
	c.bytes(&b)
	*s = string(b)
}

// Encode returns a message as it is sent.
func Encode(m Message) ([]byte, error) {
	c := &codec{p: []byte{0, 0, 0, 0, m.kind()}}
	m.fields(c)
	if c.failed || len(c.p) > 4+maxMessage {
		return nil, fmt.Errorf("message %d is too long: %w", m.kind(), ErrProtocol)
	}
	binary.LittleEndian.PutUint32(c.p, uint32(len(c.p)-4))
	return c.p, nil
}

// Decode reads what follows the length of a message.
func Decode(p []byte) (Message, error) {
	if len(p) == 0 || len(p) > maxMessage {
		return nil, fmt.Errorf("invalid message of %d bytes: %w", len(p), ErrProtocol)
	}
	m := messageOf(p[0])
	if m == nil {
		return nil, fmt.Errorf("message %d: %w", p[0], ErrProtocol)
	}
	c := &codec{reading: true, p: p[1:]}
	if m.fields(c); c.failed || len(c.p) > 0 {
		return nil, fmt.Errorf("message %d, %d bytes: %w", p[0], len(p), ErrProtocol)
	}
	return m, nil
}

func send(w io.Writer, m Message) error {
	p, err := Encode(m)
	if err != nil {
		return err
	}
	_, err = w.Write(p)
	return err
}

func receive(r io.Reader) (Message, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > maxMessage {
		return nil, fmt.Errorf("invalid message of %d bytes: %w", size, ErrProtocol)
	}
	p := make([]byte, size)
	if _, err := io.ReadFull(r, p); err != nil {
		return nil, err
	}
	return Decode(p)
}
