package iscsi

import (
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha3"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"strconv"
	"strings"
)

// chap is the authentication of one login (RFC 7143, 12.1.3; RFC 1994):
//
//	initiator                        target
//	AuthMethod=CHAP,...              AuthMethod=CHAP
//	CHAP_A=7,5                       CHAP_A=7  CHAP_I=id  CHAP_C=challenge
//	CHAP_N=user  CHAP_R=response
//	  and, to have the target prove itself too,
//	CHAP_I=id    CHAP_C=challenge    CHAP_N=target's user  CHAP_R=response
//
// The target answers the initiator's challenge only after the initiator's own response was right,
// so nobody else can use it to learn responses. It refuses a challenge that a target has made, this
// one or another, and a secret that is used in both directions. So an attacker can neither return a
// response to the target that has made the challenge, nor use one of this target to log in to
// another, on which this target's own account is that of an initiator.
type chap struct {
	wanted    bool // the initiator has to authenticate itself
	chosen    bool // AuthMethod=CHAP was answered
	done      bool
	asked     bool // CHAP_A was received
	algorithm int
	id        byte
	challenge []byte
	user      string // authenticated by its response

	// keys that the initiator has sent
	name, response         string
	theirID, theirs        string
	named, responded       bool
	identified, challenged bool
}

const (
	// challengeSize is the size of a target's challenge: random bytes, and a mark by which all targets
	// recognize it.
	challengeSize = randomSize + markSize
	randomSize    = 16
	markSize      = 8
	// maxChallenge is the longest challenge that is accepted (RFC 7143, 12.1.3).
	maxChallenge = 1024
)

// digests are the algorithms of CHAP, by number.
var digests = map[int]func() hash.Hash{
	5: md5.New,
	6: sha1.New,
	7: sha256.New,
	8: func() hash.Hash { return sha3.New256() },
}

var errCHAP = errors.New("authentication failed")

// open reports whether the authentication is under way.
func (c *chap) open() bool { return c.chosen && !c.done }

// key takes over one of CHAP's keys. It returns false if the key is not one of them.
func (c *chap) key(key, value string) bool {
	switch key {
	case "CHAP_A":
		c.choose(value)
	case "CHAP_N":
		c.name, c.named = value, true
	case "CHAP_R":
		c.response, c.responded = value, true
	case "CHAP_I":
		c.theirID, c.identified = value, true
	case "CHAP_C":
		c.theirs, c.challenged = value, true
	default:
		return false
	}
	return true
}

// choose takes the first algorithm of the initiator's list that is implemented here.
func (c *chap) choose(list string) {
	c.asked, c.algorithm = true, 0
	for a := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(a)
		if err == nil && digests[n] != nil && c.algorithm == 0 {
			c.algorithm = n
		}
	}
}

// proceed answers the keys received so far. secret looks up the secret of a user. mutual returns
// the account with which the target authenticates itself to that user.
func (c *chap) proceed(answer []byte, secret func(user string) (Secret, bool), mutual func(user string) *Account) ([]byte, error) {
	switch {
	case !c.asked && !c.named && !c.responded: // the initiator has not sent its algorithms yet
		return answer, nil
	case c.algorithm == 0:
		return answer, errCHAP
	case c.challenge == nil:
		return c.ask(answer), nil
	case !c.named || !c.responded:
		return answer, errCHAP
	}
	s, known := secret(c.name)
	if !known { // an unknown user takes as long as a known one
		s = NewSecret(c.challenge)
	}
	response, err := binaryValue(c.response, maxChallenge)
	right := subtle.ConstantTimeCompare(response, c.digest(c.id, s, c.challenge)) == 1
	if err != nil || !known || !right {
		return answer, errCHAP
	}
	c.done, c.user = true, c.name
	if !c.identified && !c.challenged {
		return answer, nil
	}
	return c.prove(answer, s, mutual(c.user))
}

func (c *chap) ask(answer []byte) []byte {
	random := make([]byte, 1+randomSize, 1+challengeSize)
	rand.Read(random)
	c.id, c.challenge = random[0], append(random[1:], mark(random[1:])...)
	answer = appendPair(answer, "CHAP_A", strconv.Itoa(c.algorithm))
	answer = appendPair(answer, "CHAP_I", strconv.Itoa(int(c.id)))
	return appendPair(answer, "CHAP_C", "0x"+hex.EncodeToString(c.challenge))
}

// mark computes the mark of a challenge from its random bytes.
func mark(random []byte) []byte {
	sum := sha256.Sum256(append([]byte("pstorage target"), random...))
	return sum[:markSize]
}

// madeByTarget reports whether a target on any host has made the challenge. That of an initiator
// looks so with a probability of 1 in 2^64.
func madeByTarget(challenge []byte) bool {
	return len(challenge) == challengeSize && bytes.Equal(challenge[randomSize:], mark(challenge[:randomSize]))
}

// prove answers the initiator's challenge.
func (c *chap) prove(answer []byte, theirs Secret, mutual *Account) ([]byte, error) {
	id, ok := parseNumber(c.theirID)
	challenge, err := binaryValue(c.theirs, maxChallenge)
	switch {
	case mutual == nil, !ok, id > 255, err != nil, len(challenge) == 0:
		c.done = false
		return answer, errCHAP
	case madeByTarget(challenge), mutual.Secret.Equal(theirs):
		c.done = false
		return answer, errCHAP
	}
	answer = appendPair(answer, "CHAP_N", mutual.User)
	return appendPair(answer, "CHAP_R", "0x"+hex.EncodeToString(c.digest(byte(id), mutual.Secret, challenge))), nil
}

func (c *chap) digest(id byte, s Secret, challenge []byte) []byte {
	h := digests[c.algorithm]()
	h.Write([]byte{id})
	h.Write(s.Bytes())
	h.Write(challenge)
	return h.Sum(nil)
}

// binaryValue decodes a value in hexadecimal (0x) or base64 (0b) form (RFC 7143, 6.1).
func binaryValue(s string, limit int) ([]byte, error) {
	if len(s) < 2 || len(s) > 2+2*limit {
		return nil, errText
	}
	var b []byte
	var err error
	switch digits := s[2:]; strings.ToLower(s[:2]) {
	case "0x":
		if len(digits)%2 != 0 {
			digits = "0" + digits
		}
		b, err = hex.DecodeString(digits)
	case "0b":
		b, err = base64.StdEncoding.DecodeString(digits)
	default:
		err = errText
	}
	if err != nil || len(b) > limit {
		return nil, errText
	}
	return b, nil
}
