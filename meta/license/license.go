// Package license signs and checks licenses, by which a provider states what a cluster may be used
// for. They are optional: a cluster without one has no limits.
//
// # FORMAT
//
// A license is one line of text, so that it can be pasted. White space in it is ignored.
//
//	PCSS1.TERMS.SIGNATURE
//
// TERMS is the JSON of Terms, and SIGNATURE the Ed25519 signature of all that precedes its dot, by
// the key that the terms name. Both are in base64 for URLs, without padding.
//
// # DESIGN
//
// Invariant: no license keeps anybody from reading data, from writing to chunks that exist, or from
// removing anything. A license that is used up or has expired only refuses new chunks.
//
// The product knows no provider. A cluster trusts the one whose license was loaded first, until an
// administrator says otherwise (License.MayReplace).
package license

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
)

const (
	prefix = "PCSS1."
	// MaxText is the longest text of a license, in bytes.
	MaxText = 4096
	// GB is the unit of capacities, in bytes.
	GB = 1 << 30

	maxCapacity = 1 << 32          // GiB
	maxGrace    = 10 * 365 * 86400 // seconds
)

var (
	// ErrMalformed: the text is no license, or it was changed after it was signed.
	ErrMalformed = reason.New(codes.InvalidArgument, "LICENSE_MALFORMED", "not a license")
	// ErrRefused: the license does not allow something, or cannot be loaded into this cluster.
	ErrRefused = reason.New(codes.FailedPrecondition, "LICENSE_REFUSED", "not permitted by the license")

	encoding  = base64.RawURLEncoding.Strict()
	keyNumber = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	hwid      = regexp.MustCompile(`^[0-9A-F]{4}(\.[0-9A-F]{4}){7}$`)
	server    = regexp.MustCompile(`^[!-~]{0,255}$`)
)

// Terms are what a provider signs.
type Terms struct {
	KeyNumber string `json:"key_number"`       // by which the provider knows the license
	HWID      string `json:"hwid,omitempty"`   // of the cluster; empty: any
	Provider  []byte `json:"provider"`         // the public key; Sign sets it
	Server    string `json:"server,omitempty"` // where renewed licenses are found (Fetch)

	Issued      time.Time `json:"issued"`
	Start       time.Time `json:"start,omitzero"`
	Expiration  time.Time `json:"expiration,omitzero"` // zero: never
	GracePeriod uint64    `json:"graceperiod"`         // seconds

	Capacity      uint64 `json:"capacity"`      // GiB that chunks may take, each counted once; 0: no limit
	GraceCapacity uint32 `json:"gracecapacity"` // percent of Capacity
	Replicas      uint32 `json:"replicas"`      // the most that a volume may be given; 0: no limit

	AutoRecovery  bool `json:"autorecovery"`
	AutoRebalance bool `json:"autorebalance"`
	Snapshots     bool `json:"snapshots"`
}

// License has terms and their signature. A nil License allows everything.
type License struct {
	Terms
	Text string // without white space
}

// HWID returns the form of a cluster's id that licenses name.
func HWID(cluster []byte) string {
	var groups []string
	for rest := strings.ToUpper(hex.EncodeToString(cluster)); len(rest) >= 4; rest = rest[4:] {
		groups = append(groups, rest[:4])
	}
	return strings.Join(groups, ".")
}

// Sign makes a license. It fails if the terms are out of bounds.
func Sign(t Terms, key ed25519.PrivateKey) (*License, error) {
	t.Provider, _ = key.Public().(ed25519.PublicKey)
	if err := t.check(); err != nil {
		return nil, err
	}
	terms, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	signed := prefix + encoding.EncodeToString(terms)
	return &License{t, signed + "." + encoding.EncodeToString(ed25519.Sign(key, []byte(signed)))}, nil
}

// Parse reads a license and checks its signature. Errors are ErrMalformed.
func Parse(text string) (*License, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("%w: it is longer than %d bytes", ErrMalformed, MaxText)
	}
	l, err := Decode(strings.Join(strings.Fields(text), ""))
	if err != nil {
		return nil, err
	}
	dot := strings.LastIndexByte(l.Text, '.')
	signature, err := encoding.DecodeString(l.Text[dot+1:])
	if err != nil || !ed25519.Verify(l.Provider, []byte(l.Text[:dot]), signature) {
		return nil, fmt.Errorf("%w: its signature is invalid; check that it was copied completely", ErrMalformed)
	}
	return l, nil
}

// Decode reads the Text of a license whose signature was checked before. Errors are ErrMalformed.
func Decode(text string) (*License, error) {
	rest, ok := strings.CutPrefix(text, prefix)
	if !ok {
		return nil, fmt.Errorf("%w: it does not start with %q", ErrMalformed, prefix)
	}
	encoded, _, signed := strings.Cut(rest, ".")
	terms, err := encoding.DecodeString(encoded)
	if err != nil || !signed {
		return nil, fmt.Errorf("%w: it is corrupt; check that it was copied completely", ErrMalformed)
	}
	l := &License{Text: text}
	if err := json.Unmarshal(terms, &l.Terms); err != nil {
		return nil, fmt.Errorf("%w: its terms cannot be read", ErrMalformed)
	}
	if err := l.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return l, nil
}

// IsText tells whether a text is meant to be a license, and not a product key.
func IsText(text string) bool { return strings.HasPrefix(strings.TrimSpace(text), prefix) }

func (t *Terms) check() error {
	switch {
	case len(t.Provider) != ed25519.PublicKeySize:
		return errors.New("it does not specify a provider")
	case !keyNumber.MatchString(t.KeyNumber):
		return errors.New("the key number must have 1 to 64 letters, digits or . _ -")
	case t.HWID != "" && !hwid.MatchString(t.HWID):
		return errors.New("the HWID must be eight groups of four hexadecimal digits, as printed by stat --license-hwid")
	case !server.MatchString(t.Server):
		return errors.New("the server must have at most 255 characters and no spaces")
	case t.Capacity > maxCapacity || t.GraceCapacity > 100:
		return fmt.Errorf("the capacity must be at most %d GiB, and the grace capacity at most 100 percent", maxCapacity)
	case t.GracePeriod > maxGrace:
		return errors.New("the grace period must be at most ten years")
	case !t.Expiration.IsZero() && !t.Expiration.After(t.Start):
		return errors.New("it expires before it starts")
	}
	return nil
}

// Fingerprint is a short name of the provider's key.
func (t *Terms) Fingerprint() string {
	sum := sha256.Sum256(t.Provider)
	return hex.EncodeToString(sum[:8])
}

// MayReplace returns ErrRefused unless the license is by the provider of the present one, which may
// be nil, and not older. So nobody between a cluster and its provider can change the terms.
func (l *License) MayReplace(present *License) error {
	switch {
	case present == nil:
	case !bytes.Equal(l.Provider, present.Provider):
		return fmt.Errorf("%w currently loaded, which was issued by provider %s; the new one is from %s", ErrRefused, present.Fingerprint(), l.Fingerprint())
	case l.Issued.Before(present.Issued):
		return fmt.Errorf("%w currently loaded, which was issued later", ErrRefused)
	}
	return nil
}
