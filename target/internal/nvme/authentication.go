package nvme

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"pstorage/internal/dhchap"
	"pstorage/target/internal/san"
)

// The exchange uses the NULL Diffie-Hellman group. A real group would protect weak secrets from
// eavesdroppers and provide a key for TLS, but these secrets are random and no TLS follows. The
// host proves its identity first, so the controller answers no unauthenticated client.

// The messages, by their type and identifier.
const (
	messageNegotiate = 0x0000
	messageChallenge = 0x0101
	messageReply     = 0x0201
	messageSuccess1  = 0x0301
	messageSuccess2  = 0x0401
	messageFailure1  = 0xf100

	messageHeader  = 16
	protocolDHCHAP = 1
	// securityProtocol is dword 10 of the commands that carry the messages.
	securityProtocol = 0xe9010100
)

// The explanations of a failure.
const (
	failedProof        = 1
	unusableProtocol   = 2
	unusableChannel    = 3
	unusableHash       = 4
	unusableGroup      = 5
	incorrectPayload   = 6
	authenticationCode = 1 // the reason code before each of them
)

// handshake is the authentication under way on a queue.
type handshake struct {
	transaction uint16
	challenge   dhchap.Challenge // its value is nil unless a reply is expected
	answer      []byte           // for the next Authentication Receive
	proven      *san.Principal   // once that answer is a success
}

func (h *handshake) message(kind uint16, size int) []byte {
	b := make([]byte, size)
	le.PutUint16(b, kind)
	le.PutUint16(b[4:], h.transaction)
	return b
}

// authenticationError is reported to the host by its explanation alone.
type authenticationError struct {
	explanation byte
	error
}

func (q *queue) receiveAuthentication(c *command) status {
	if c.dword(10) != securityProtocol || len(c.data) < 8 || q.controller.subsystem == nil {
		return invalidField
	}
	h := &q.handshake
	var failure *authenticationError
	switch kind := le.Uint16(c.data); {
	case kind == messageNegotiate:
		*h = handshake{transaction: le.Uint16(c.data[4:])}
		failure = h.negotiate(c.data)
	case kind == messageReply && h.challenge.Value != nil && le.Uint16(c.data[4:]) == h.transaction:
		failure = h.verify(q, c.data)
		h.challenge.Value = nil
	case kind == messageSuccess2 && q.admitted:
	default: // such as the host's own report of a failure
		q.log.Info("the host has ended the authentication", "message", fmt.Sprintf("%#04x", kind))
		q.stop()
	}
	if failure != nil {
		q.srv.metrics.loginFailures.Inc()
		q.log.Info("authentication failed", "queue", q.id, "err", failure.error)
		h.answer = h.message(messageFailure1, 8)
		h.answer[6], h.answer[7] = authenticationCode, failure.explanation
	}
	return success
}

func (q *queue) sendAuthentication(c *command) status {
	h := &q.handshake
	switch {
	case c.dword(10) != securityProtocol || len(c.data) < len(h.answer):
		return invalidField
	case h.answer == nil:
		return sequenceError
	case le.Uint16(h.answer) == messageFailure1:
		q.stop()
	case h.proven != nil && !q.admit(*h.proven):
		q.stop()
		return connectBusy
	}
	defer func() { h.answer, h.proven = nil, nil }()
	return c.respond(h.answer)
}

// negotiate chooses the strongest hash that the host offers, and prepares the challenge.
func (h *handshake) negotiate(m []byte) *authenticationError {
	const descriptorSize, listSize = 64, 30
	if m[6] != 0 {
		return &authenticationError{unusableChannel, errors.New("the host asks for TLS")}
	}
	for d := range slices.Chunk(m[8:min(len(m), 8+int(m[7])*descriptorSize)], descriptorSize) {
		if len(d) < descriptorSize || d[0] != protocolDHCHAP {
			continue
		}
		var best byte
		for _, id := range d[4:][:min(d[2], listSize)] {
			if int(id) < len(dhchap.Hashes) {
				best = max(best, id)
			}
		}
		switch {
		case best == 0:
			return &authenticationError{unusableHash, errors.New("the host offers no known hash")}
		case !slices.Contains(d[4+listSize:][:min(d[3], listSize)], 0):
			return &authenticationError{unusableGroup, errors.New("the host does not offer the NULL Diffie-Hellman group")}
		}
		h.prepareChallenge(best)
		return nil
	}
	return &authenticationError{unusableProtocol, errors.New("the host does not offer DH-HMAC-CHAP")}
}

func (h *handshake) prepareChallenge(hash byte) {
	size := dhchap.Hashes[hash]().Size()
	h.answer = h.message(messageChallenge, messageHeader+size)
	h.answer[6], h.answer[8] = byte(size), hash
	_, _ = rand.Read(h.answer[12:]) // the sequence number and the value; it never fails
	h.answer[12] |= 1               // the number must not be 0
	h.challenge = dhchap.Challenge{Hash: hash, Value: h.answer[messageHeader:], Sequence: le.Uint32(h.answer[12:]), Transaction: h.transaction}
}

// verify checks the host's response, and answers its challenge if it has sent one.
func (h *handshake) verify(q *queue, m []byte) *authenticationError {
	size := len(h.challenge.Value)
	if len(m) < messageHeader+2*size || int(m[6]) != size || le.Uint16(m[10:]) != 0 {
		return &authenticationError{incorrectPayload, errors.New("malformed reply")}
	}
	c := q.controller
	c.srv.mu.Lock()
	info, current, isFirst := c.subsystem.info, c.who, !c.admitted
	c.srv.mu.Unlock()
	user, err := h.findAccount(info, c, m[messageHeader:][:size], func(a san.Account) bool { return isFirst || a.User == current.User })
	if err != nil {
		return &authenticationError{failedProof, err}
	}
	answer := h.message(messageSuccess1, messageHeader)
	if answer[6] = byte(size); m[8]&1 != 0 {
		theirs := dhchap.Challenge{Hash: h.challenge.Hash, Value: m[messageHeader+size:][:size], Sequence: le.Uint32(m[12:]), Transaction: h.transaction}
		if info.Mutual == nil || bytes.Equal(theirs.Value, h.challenge.Value) {
			return &authenticationError{failedProof, errors.New("the subsystem has no mutual account, or the host has repeated the challenge")}
		}
		secret, err := dhchap.Parse(info.Mutual.Secret.Bytes())
		if err != nil {
			return &authenticationError{failedProof, fmt.Errorf("account %s: %w", info.Mutual.User, err)}
		}
		answer[8] = 1
		answer = append(answer, secret.Respond(theirs, dhchap.Controller, info.Name, c.host)...)
	}
	h.answer, h.proven = answer, new(info.Principal(current.Name, user))
	return nil
}

// findAccount returns the account whose secret the host has, since the protocol has no user names.
// It prefers the account of a host group, which gives more rights.
func (h *handshake) findAccount(info *san.Target, c *controller, response []byte, isEligible func(san.Account) bool) (user string, err error) {
	err = errors.New("wrong secret")
	for _, a := range slices.Backward(info.AccountsOf(c.who.Name)) {
		secret, unusable := dhchap.Parse(a.Secret.Bytes())
		if unusable != nil {
			err = fmt.Errorf("account %s: %w", a.User, unusable)
		} else if isEligible(a) && hmac.Equal(response, secret.Respond(h.challenge, dhchap.Host, c.host, info.Name)) {
			return a.User, nil
		}
	}
	return "", err
}
