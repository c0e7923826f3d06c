package store

import "encoding/binary"

// maxOrigin bounds the origin of a file.
const maxOrigin = 1024

func originKey(file uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindOrigin}, file) }

// storedOrigin returns what the metadata servers have last said about the file's parent, or "".
func (f *file) storedOrigin() string {
	if o := f.origin.Load(); o != nil {
		return *o
	}
	return ""
}
