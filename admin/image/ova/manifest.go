package ova

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"regexp"
	"strings"

	"pstorage/admin/image"
	"pstorage/internal/smallfile"
)

// ErrChecksum means that a file differs from its entry in the manifest.
var ErrChecksum = errors.New("the checksum does not match the manifest")

// manifest has the checksums of files by name.
type manifest map[string]checksum

type checksum struct{ algorithm, digits string }

var (
	algorithms = map[string]func() hash.Hash{"1": sha1.New, "256": sha256.New, "512": sha512.New}
	// OpenSSL 3 writes SHA2-256, and "sha256sum --tag" adds spaces.
	manifestLine = regexp.MustCompile(`^(?i)SHA(?:2?-)?(1|256|512)\s*\((.+)\)\s*=\s*([0-9a-f]+)$`)
)

func parseManifest(text []byte) (manifest, error) {
	m, number := manifest{}, 0
	for line := range strings.Lines(smallfile.Text(text)) {
		number++
		line = strings.TrimSpace(line)
		if fields := manifestLine.FindStringSubmatch(line); fields != nil {
			m[manifestKey(fields[2])] = checksum{fields[1], strings.ToLower(fields[3])}
		} else if line != "" {
			return nil, invalid("line %d of the manifest is not a SHA1, SHA256 or SHA512 checksum", number)
		}
	}
	return m, nil
}

func manifestKey(name string) string { return path.Clean(unescape(name)) }

// verify checks a file if the manifest lists it.
func (m manifest) verify(ctx context.Context, name string, r io.Reader) (listed bool, err error) {
	want, listed := m[manifestKey(name)]
	if !listed {
		return false, nil
	}
	sum, buffer := algorithms[want.algorithm](), make([]byte, 256<<10)
	for n := len(buffer); n == len(buffer); {
		if n, err = image.ReadFull(r, buffer); err != nil || ctx.Err() != nil {
			return true, errors.Join(err, context.Cause(ctx))
		}
		sum.Write(buffer[:n])
	}
	if hex.EncodeToString(sum.Sum(nil)) != want.digits {
		return true, fmt.Errorf("%w for %q; the file is corrupt or was modified", ErrChecksum, name)
	}
	return true, nil
}
