package backupops

import (
	"context"
	"os"

	"pstorage/backup"
	"pstorage/backup/repo"
	"pstorage/blockstore/block"
)

// FillRawFile makes an empty file a hole of a size, and has fill write the data.
func FillRawFile(f *os.File, size int64, fill func(*os.File) error) error {
	if err := f.Truncate(size); err != nil { // fails early if the file system limits the size
		return err
	}
	return fill(f)
}

// WriteRaw fills an empty file. Zeros become holes.
func (c Catalog) WriteRaw(ctx context.Context, b *repo.Backup, file *os.File, progress func(int64)) error {
	return FillRawFile(file, b.Size, func(f *os.File) error {
		err := c.Repo.Read(ctx, b, 0, func(offset int64, data []byte) error {
			for at, run := range backup.NonZero(data, block.Size) {
				if _, err := f.WriteAt(run, offset+int64(at)); err != nil {
					return err
				}
			}
			progress(offset + int64(len(data)))
			return nil
		})
		if err != nil {
			return err
		}
		return f.Truncate(ExactLength(b))
	})
}

// ExactLength returns the size of a backup's volume without the padding of its last sector.
func ExactLength(b *repo.Backup) int64 {
	m, _ := MetadataOf(b) // without metadata, the padding stays
	if length := int64(m.Length); length > 0 && length < b.Size && b.Size-length < block.SectorSize {
		return length
	}
	return b.Size
}
