// Package smallfile reads and replaces files that are held in memory whole: configuration, keys,
// identities.
//
// # DESIGN
//
// Every read has a limit, so a wrong path or a damaged file cannot exhaust memory. Every
// replacement is atomic and durable: after a crash the file has the old or the new content.
package smallfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DefaultLimit suits files without a limit of their own, in bytes.
const DefaultLimit = 4 << 20

// ErrTooLarge means that a file exceeds the limit given to Read.
var ErrTooLarge = errors.New("file is too large")

// Read returns the content of a file of at most limit bytes. The limit also holds for pipes and
// devices, which report no size.
func Read(path string, limit int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w (the limit is %d bytes)", ErrTooLarge, limit)}
	}
	return data, nil
}

// ReadText is Read followed by Text, for files that people edit.
func ReadText(path string, limit int64) (string, error) {
	data, err := Read(path, limit)
	return Text(data), err
}

var lineEnds = strings.NewReplacer("\r\n", "\r\n", "\r", "\n")

// Text is Decode for files of lines. A line that ends in CR alone gets LF instead, because the
// whole file would otherwise be one line, and often a comment.
func Text(data []byte) string { return lineEnds.Replace(Decode(data)) }

// Decode removes a byte order mark, and converts UTF-16 with such a mark, as Windows saves it, to
// UTF-8. Other content and line endings stay as they are, as a password requires.
func Decode(data []byte) string {
	text, _, _ := transform.Bytes(decoder(), data) // it replaces invalid UTF-16, and never fails
	return string(text)
}

// NewDecoder is Decode for a stream.
func NewDecoder(r io.Reader) io.Reader { return transform.NewReader(r, decoder()) }

func decoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }
