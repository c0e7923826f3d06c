// Package luks encrypts disks with LUKS2, through the host's cryptsetup.
//
// # DESIGN
//
// A cluster has one random key for each generation. The passphrase of a disk is derived from that
// key and the disk's LUKS UUID, so one exported key opens every disk on any host:
//
//	passphrase = hex(HKDF-SHA256(key, salt = UUID as text, info = "pstorage disk"), 32 bytes)
//
// Invariant: wherever a rotation is interrupted, a key of the ring opens the disk. The new slot is
// added and tested before an old one is removed.
//
// Invariant: keys reach cryptsetup through pipes, and never appear in arguments or errors.
//
// Invariant: a slot is marked in the header before its key leaves the host, so a later rotation can
// remove it.
//
// LUKS2 token 31 only informs people and status reports. A disk belongs to the cluster if a key
// opens it.
//
// # Format
//
// A key file has one line for each generation. Empty lines and comments (#) are ignored.
//
//	pstorage-disk-key CLUSTER GENERATION KEY
//	                  name    from 1     64 hexadecimal digits
//
// LUKS2 token 30 exists only while slots are marked for removal:
//
//	{"type": "pstorage-retired", "keyslots": ["0"]}
package luks

import (
	"cmp"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	keyMark = "pstorage-disk-key"
	keySize = 32
)

// Key is one generation of a cluster's disk key.
type Key struct {
	Cluster    string
	Generation uint32
	secret     [keySize]byte
}

// ID identifies the key without revealing it.
func (k Key) ID() string { return k.derive("", "pstorage fingerprint") }

// Fingerprint is the beginning of the ID, for people.
func (k Key) Fingerprint() string { return k.ID()[:8] }

// String describes the key, and keeps its secret out of messages.
func (k Key) String() string { return fmt.Sprintf("generation %d (%s)", k.Generation, k.Fingerprint()) }

func (k Key) passphrase(uuid string) string { return k.derive(uuid, "pstorage disk") }

func (k Key) derive(salt, purpose string) string {
	derived, err := hkdf.Key(sha256.New, k.secret[:], []byte(salt), purpose, keySize)
	if err != nil {
		panic(err) // the length is constant and valid
	}
	return hex.EncodeToString(derived)
}

// Ring is the generations of a cluster's key, the newest first.
type Ring []Key

// Next returns the ring with a new generation.
func (r Ring) Next(cluster string) Ring {
	key := Key{Cluster: cluster, Generation: 1}
	if len(r) > 0 {
		key.Generation = r[0].Generation + 1
	}
	_, _ = rand.Read(key.secret[:]) // never fails
	return append(Ring{key}, r...)
}

// Merge returns the generations of both rings. It fails if they disagree about one.
func (r Ring) Merge(other Ring) (Ring, error) {
	all := slices.Concat(r, other)
	slices.SortStableFunc(all, func(a, b Key) int { return cmp.Compare(b.Generation, a.Generation) })
	all = slices.Compact(all)
	for i := 1; i < len(all); i++ {
		if a, b := all[i-1], all[i]; a.Generation == b.Generation {
			return nil, fmt.Errorf("two different keys claim to be generation %d (%s and %s)", a.Generation, a.Fingerprint(), b.Fingerprint())
		}
	}
	return all, nil
}

// Without returns the keys that another ring lacks.
func (r Ring) Without(other Ring) Ring {
	return slices.DeleteFunc(slices.Clone(r), func(k Key) bool { return slices.Contains(other, k) })
}

// Encode returns the ring as a key file.
func (r Ring) Encode() (text []byte) {
	for _, k := range r {
		text = fmt.Appendf(text, "%s %s %d %x\n", keyMark, k.Cluster, k.Generation, k.secret)
	}
	return text
}

// Parse reads a cluster's key file. Its errors never quote the text.
func Parse(text, cluster string) (Ring, error) {
	var r Ring
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		key, ok := parseKey(fields)
		if !ok {
			return nil, fmt.Errorf("line %d is not a pstorage disk key", i+1)
		}
		if key.Cluster != cluster {
			return nil, fmt.Errorf("the key belongs to cluster %.64q, not %s", key.Cluster, cluster)
		}
		r = append(r, key)
	}
	if len(r) == 0 {
		return nil, errors.New("it contains no disk key")
	}
	return r.Merge(nil)
}

func parseKey(fields []string) (k Key, ok bool) {
	if len(fields) != 4 || fields[0] != keyMark {
		return k, false
	}
	generation, errGeneration := strconv.ParseUint(fields[2], 10, 31)
	secret, errSecret := hex.DecodeString(fields[3])
	k.Cluster, k.Generation = fields[1], uint32(generation)
	copy(k.secret[:], secret)
	return k, errGeneration == nil && errSecret == nil && generation > 0 && len(secret) == keySize
}
