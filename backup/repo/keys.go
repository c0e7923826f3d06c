package repo

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	keySize = 32
	// sealOverhead is the size of the nonce and the tag.
	sealOverhead = 12 + 16
	// maxBlobSize is the size of a sealed block that does not compress.
	maxBlobSize = 1 + BlockSize + sealOverhead
	// maxCodecs is how many blocks are compressed or decompressed at a time.
	maxCodecs = 8
)

// The first byte of a blob's plaintext.
const (
	encodingRaw  = 0
	encodingZstd = 1
)

// digest is the keyed hash of a blob's contents.
type digest [sha256.Size]byte

func (d digest) prefix() uint64 { return binary.LittleEndian.Uint64(d[:]) }

// keys holds one key for each purpose, derived from the master key.
type keys struct {
	hash, blobs, objects, names []byte
}

func deriveKeys(master []byte) keys {
	derive := func(purpose string) []byte { return mac(master, []byte("pstorage backup "+purpose)) }
	return keys{hash: derive("hash"), blobs: derive("blobs"), objects: derive("objects"), names: derive("names")}
}

func mac(key, data []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(data)
	return h.Sum(nil)
}

func newID() (id ID) {
	rand.Read(id[:])
	return id
}

func newAEAD(key []byte) cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))
}

// must is for constructors that fail only if their constant parameters are invalid.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (k keys) digest(data []byte) digest { return digest(mac(k.hash, data)) }

// sealObject encrypts an object. Each name has its own key, so no object can pass for another.
func (k keys) sealObject(name string, data []byte) []byte {
	return newAEAD(mac(k.objects, []byte(name))).Seal(nil, nil, data, nil)
}

func (k keys) openObject(name string, sealed []byte) ([]byte, error) {
	data, err := newAEAD(mac(k.objects, []byte(name))).Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, damaged("%s was truncated or altered", name)
	}
	return data, nil
}

// codec converts between blocks and blobs. It allocates its compression state on first use.
type codec struct {
	keys
	compressor   func() *zstd.Encoder
	decompressor func() *zstd.Decoder
}

func newCodec(k keys) codec {
	parallel := min(runtime.GOMAXPROCS(0), maxCodecs)
	return codec{k, sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil, zstd.WithWindowSize(BlockSize), zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(parallel)))
	}), sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(BlockSize), zstd.WithDecoderConcurrency(parallel)))
	})}
}

// blobBuffer holds one blob, sealed or not. The spare bytes let zstd work without reallocating.
type blobBuffer [BlockSize + 1024]byte

var blobBuffers = sync.Pool{New: func() any { return new(blobBuffer) }}

func getBuffer() *blobBuffer { return blobBuffers.Get().(*blobBuffer) }

func (b *blobBuffer) release() { blobBuffers.Put(b) }

// sealBlob compresses and encrypts data, and appends the result to dst. Each digest has its own
// key, so random nonces put no limit on the size of a repository.
func (c codec) sealBlob(dst []byte, id digest, data []byte) []byte {
	scratch := getBuffer()
	defer scratch.release()
	plain := c.compressor().EncodeAll(data, append(scratch[:0], encodingZstd))
	if len(plain) > len(data) {
		plain = append(append(scratch[:0], encodingRaw), data...)
	}
	return newAEAD(mac(c.blobs, id[:])).Seal(dst, nil, plain, nil)
}

// openBlob decodes a blob into a buffer, and reports whether it has the expected contents.
func (c codec) openBlob(into *blobBuffer, id digest, sealed []byte) (data []byte, ok bool) {
	scratch := getBuffer()
	defer scratch.release()
	plain, err := newAEAD(mac(c.blobs, id[:])).Open(scratch[:0], nil, sealed, nil)
	switch {
	case err != nil || len(plain) == 0:
		return nil, false
	case plain[0] == encodingRaw:
		data = append(into[:0], plain[1:]...)
	case plain[0] == encodingZstd:
		data, err = c.decompressor().DecodeAll(plain[1:], into[:0])
	}
	return data, err == nil && c.digest(data) == id
}
