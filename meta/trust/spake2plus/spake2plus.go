// Package spake2plus is SPAKE2+ (RFC 9383): two that know one password agree on a key over a wire
// that anybody may listen to or change. The suite is P256-SHA256-HKDF-SHA256-HMAC-SHA256.
//
// # DESIGN
//
// The prover knows the password; the verifier has a record that was made of it. What holds:
//
//   - Who only listens learns nothing to try passwords with.
//   - Who takes the place of one side tries one password for each exchange, and learns whether that
//     one was right.
//   - Both sides get the same key only if they have the same context and names. With what is unique
//     to a connection in the context, an exchange is worth nothing on any other connection.
//
// The verifier's answer already tells a prover whether its password is right. So the verifier's
// user has to count an attempt before it sends the answer, not when the prover confirms.
//
// Arithmetic with secrets takes the same time for all values (filippo.io/nistec, crypto/ecdh).
// Values are used by one goroutine at a time, except Secrets and Record, which never change.
//
// # Format
//
//	prover                                      verifier
//	share      65 bytes: x*P + w0*M         -->
//	                                        <-- share     65 bytes: y*P + w0*N
//	                                            confirmation  32 bytes: HMAC(key V, prover's share)
//	confirmation  32 bytes:                 -->
//	           HMAC(key P, verifier's share)
//
// Points are uncompressed (SEC 1). The secrets w0 and w1 are made of a key, such as a PBKDF2 hash
// of the password: HKDF-Expand(key, "pstorage SPAKE2+ w0" or "... w1", and a byte that counts from
// 0), 32 bytes, the first that are a number from 1 to the order of the curve less 1. So no number
// is likelier than another.
package spake2plus

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"filippo.io/nistec"
)

// Sizes of what is sent; part of the format.
const (
	ShareSize        = 65
	ConfirmationSize = sha256.Size
)

// Errors that a caller may treat differently.
var (
	// ErrShare: what came is no point that an honest side sends.
	ErrShare = errors.New("SPAKE2+: invalid share")
	// ErrConfirmation: the other side has another password, other names or another context.
	ErrConfirmation = errors.New("SPAKE2+: the peer does not know the password")
)

// The points M and N of RFC 9383, section 4, for P-256. Nobody knows their logarithms.
var (
	pointM = mustPoint("\x02\x88\x6e\x2f\x97\xac\xe4\x6e\x55\xba\x9d\xd7\x24\x25\x79\xf2\x99\x3b\x64\xe1\x6e\xf3\xdc\xab\x95\xaf\xd4\x97\x33\x3d\x8f\xa1\x2f")
	pointN = mustPoint("\x03\xd8\xbb\xd6\xc6\x39\xc6\x29\x37\xb0\x4d\x99\x7f\x38\xc3\x77\x07\x19\xc6\x29\xd7\x01\x4d\x49\xa2\x4b\x4f\x98\xba\xa1\x29\x2b\x49")
)

func mustPoint(encoded string) *nistec.P256Point {
	p, err := nistec.NewP256Point().SetBytes([]byte(encoded))
	if err != nil {
		panic(err)
	}
	return p
}

// Names are what both sides have to agree on besides the password.
type Names struct {
	Context  []byte // what the exchange is for, and on which connection
	Prover   string
	Verifier string
}

// Secrets are what the prover uses of the password.
type Secrets struct{ w0, w1 *ecdh.PrivateKey }

// Record is what the verifier keeps of the password.
type Record struct {
	w0 *ecdh.PrivateKey
	l  *nistec.P256Point // w1*P
}

// Derive makes the secrets of a key that was derived of the password, slowly, with a salt.
func Derive(key []byte) (*Secrets, error) {
	w0, err := deriveScalar(key, "pstorage SPAKE2+ w0")
	if err != nil {
		return nil, err
	}
	w1, err := deriveScalar(key, "pstorage SPAKE2+ w1")
	return &Secrets{w0, w1}, err
}

// deriveScalar needs a second round once in 2^32 times.
func deriveScalar(key []byte, label string) (*ecdh.PrivateKey, error) {
	var err error
	for round := range 256 {
		var candidate []byte
		if candidate, err = hkdf.Expand(sha256.New, key, label+string([]byte{byte(round)}), 32); err != nil {
			return nil, err
		}
		var scalar *ecdh.PrivateKey
		if scalar, err = ecdh.P256().NewPrivateKey(candidate); err == nil {
			return scalar, nil
		}
	}
	return nil, err
}

// Record returns what a verifier needs to check the prover that has the secrets.
func (s *Secrets) Record() *Record {
	l, err := nistec.NewP256Point().SetBytes(s.w1.PublicKey().Bytes())
	if err != nil {
		panic(err) // a public key is a point
	}
	return &Record{s.w0, l}
}

// Prover is the side that knows the password, in one exchange.
type Prover struct {
	secrets *Secrets
	names   Names
	x       *ecdh.PrivateKey
	share   []byte
}

// NewProver begins an exchange.
func NewProver(secrets *Secrets, names Names) (*Prover, error) {
	x, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return newProver(secrets, names, x), nil
}

func newProver(secrets *Secrets, names Names, x *ecdh.PrivateKey) *Prover {
	return &Prover{secrets, names, x, blind(x, secrets.w0, pointM)}
}

// Share is what the prover sends first.
func (p *Prover) Share() []byte { return p.share }

// Confirm checks the verifier's answer. It returns the confirmation to be sent, and the key that
// both have now. With an error nothing may be sent: it would tell the other side more than that its
// guess was wrong.
func (p *Prover) Confirm(share, confirmation []byte) (own, key []byte, err error) {
	base, err := unblind(share, p.secrets.w0, pointN)
	if err != nil {
		return nil, nil, err
	}
	z, v := multiply(base, p.x), multiply(base, p.secrets.w1)
	keys, err := p.names.schedule(p.share, share, z, v, p.secrets.w0)
	if err != nil {
		return nil, nil, err
	}
	if !hmac.Equal(confirmation, mac(keys.verifier, p.share)) {
		return nil, nil, ErrConfirmation
	}
	return mac(keys.prover, share), keys.shared, nil
}

// Verifier is the side that has the record, in one exchange.
type Verifier struct {
	record *Record
	names  Names
	y      *ecdh.PrivateKey

	expected []byte // the prover's confirmation; nil before Answer and after Finish
	key      []byte
}

// NewVerifier begins an exchange.
func NewVerifier(record *Record, names Names) (*Verifier, error) {
	y, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return &Verifier{record: record, names: names, y: y}, nil
}

// Answer takes the prover's share and returns what is sent back.
func (v *Verifier) Answer(proverShare []byte) (share, confirmation []byte, err error) {
	base, err := unblind(proverShare, v.record.w0, pointM)
	if err != nil {
		return nil, nil, err
	}
	share = blind(v.y, v.record.w0, pointN)
	keys, err := v.names.schedule(proverShare, share, multiply(base, v.y), multiply(v.record.l, v.y), v.record.w0)
	if err != nil {
		return nil, nil, err
	}
	v.expected, v.key = mac(keys.prover, share), keys.shared
	return share, mac(keys.verifier, proverShare), nil
}

// Finish checks the prover's confirmation, once, and returns the key that both have now.
func (v *Verifier) Finish(confirmation []byte) (key []byte, err error) {
	expected := v.expected
	v.expected = nil
	if expected == nil || !hmac.Equal(confirmation, expected) {
		return nil, ErrConfirmation
	}
	return v.key, nil
}

// blind returns scalar*P + w0*mask.
func blind(scalar, w0 *ecdh.PrivateKey, mask *nistec.P256Point) []byte {
	p, err := nistec.NewP256Point().SetBytes(scalar.PublicKey().Bytes())
	if err != nil {
		panic(err) // a public key is a point
	}
	return p.Add(p, multiply(mask, w0)).Bytes()
}

// unblind returns the share less w0*mask. A share that is not on the curve is refused, as is one of
// which nothing is left: the keys would not depend on the secrets.
func unblind(share []byte, w0 *ecdh.PrivateKey, mask *nistec.P256Point) (*nistec.P256Point, error) {
	if len(share) != ShareSize { // the point at infinity has one byte
		return nil, ErrShare
	}
	p, err := nistec.NewP256Point().SetBytes(share)
	if err != nil {
		return nil, ErrShare
	}
	blinding := multiply(mask, w0)
	if p.Add(p, blinding.Negate(blinding)); p.IsInfinity() == 1 {
		return nil, ErrShare
	}
	return p, nil
}

func multiply(p *nistec.P256Point, scalar *ecdh.PrivateKey) *nistec.P256Point {
	product, err := nistec.NewP256Point().ScalarMult(p, scalar.Bytes())
	if err != nil {
		panic(err) // a private key has the right length
	}
	return product
}

// keys are what both sides derive of an exchange.
type keys struct{ prover, verifier, shared []byte }

// schedule is the transcript and the key schedule of RFC 9383, sections 3.3 and 3.4.
func (n Names) schedule(proverShare, verifierShare []byte, z, v *nistec.P256Point, w0 *ecdh.PrivateKey) (k keys, err error) {
	transcript := sha256.New()
	for _, part := range [][]byte{n.Context, []byte(n.Prover), []byte(n.Verifier), pointM.Bytes(), pointN.Bytes(),
		proverShare, verifierShare, z.Bytes(), v.Bytes(), w0.Bytes()} {
		transcript.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(part))))
		transcript.Write(part)
	}
	main := transcript.Sum(nil)
	confirmation, err := hkdf.Key(sha256.New, main, nil, "ConfirmationKeys", 2*sha256.Size)
	if err != nil {
		return k, err
	}
	k.prover, k.verifier = confirmation[:sha256.Size], confirmation[sha256.Size:]
	k.shared, err = hkdf.Key(sha256.New, main, nil, "SharedKey", sha256.Size)
	return k, err
}

func mac(key, message []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(message)
	return h.Sum(nil)
}
