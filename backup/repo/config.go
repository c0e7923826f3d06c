package repo

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"golang.org/x/crypto/argon2"
)

const formatVersion = 1

var configMagic = [8]byte([]byte("PSBACKUP"))

// cost holds the parameters of Argon2id.
type cost struct {
	Passes, MemoryKiB, Lanes uint32
}

var (
	// defaultCost is the second recommended option of RFC 9106.
	defaultCost = cost{Passes: 3, MemoryKiB: 64 << 10, Lanes: 4}
	// maxCost keeps a forged configuration from exhausting the host.
	maxCost = cost{Passes: 16, MemoryKiB: 256 << 10, Lanes: 16}
	// cheapCost is the minimum that Argon2 allows.
	cheapCost = cost{Passes: 1, MemoryKiB: 8, Lanes: 1}
)

// WeakenKeysForTests makes the passwords of new repositories cheap to check, and so to guess. Only
// tests may call it, before they start.
func WeakenKeysForTests() { defaultCost = cheapCost }

// config is the only object that is not encrypted. A CRC follows it, to distinguish damage from a
// wrong password.
type config struct {
	Magic    [8]byte
	Version  uint32
	Cost     cost
	ID, Salt ID
	Key      [keySize + sealOverhead]byte // the master key, sealed with the password
}

func newConfig(password []byte, c cost) (config, []byte) {
	cfg := config{Magic: configMagic, Version: formatVersion, Cost: c, ID: newID(), Salt: newID()}
	master := make([]byte, keySize)
	rand.Read(master)
	copy(cfg.Key[:], newAEAD(cfg.stretch(password)).Seal(nil, nil, master, cfg.ID[:]))
	return cfg, master
}

func (c config) stretch(password []byte) []byte {
	return argon2.IDKey(password, c.Salt[:], c.Cost.Passes, c.Cost.MemoryKiB, uint8(c.Cost.Lanes), keySize)
}

func (c config) masterKey(password []byte) ([]byte, error) {
	master, err := newAEAD(c.stretch(password)).Open(nil, nil, c.Key[:], c.ID[:])
	if err != nil {
		return nil, ErrPassword
	}
	return master, nil
}

func (c config) encode() []byte {
	data := must(binary.Append(nil, binary.LittleEndian, c))
	return binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

func decodeConfig(data []byte) (c config, err error) {
	end := len(data) - 4
	if end < 12 || !bytes.HasPrefix(data, configMagic[:]) || binary.LittleEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return c, damaged("its configuration was truncated or altered")
	}
	if version := binary.LittleEndian.Uint32(data[8:]); version != formatVersion {
		return c, fmt.Errorf("format version %d: %w", version, ErrVersion)
	}
	if n, err := binary.Decode(data, binary.LittleEndian, &c); err != nil || n != end || !c.Cost.valid() {
		return c, damaged("its configuration is invalid")
	}
	return c, nil
}

func (c cost) valid() bool {
	return c.Passes >= 1 && c.Passes <= maxCost.Passes && c.Lanes >= 1 && c.Lanes <= maxCost.Lanes && c.MemoryKiB <= maxCost.MemoryKiB
}
