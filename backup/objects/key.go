package objects

import (
	"fmt"
	"strings"
)

const (
	// MaxKeyLength is the length of the longest key. S3 allows 1,024 bytes, and the rest is left
	// for the prefix of the location.
	MaxKeyLength = 512
	// maxSegmentLength is the length of the longest file name.
	maxSegmentLength = 255
)

// CheckKey returns an error if key does not have the form that Store describes.
func CheckKey(key string) error {
	if len(key) > MaxKeyLength {
		return fmt.Errorf("the object key has %d bytes, and the limit is %d", len(key), MaxKeyLength)
	}
	for segment := range strings.SplitSeq(key, "/") {
		if !validSegment(segment) {
			return fmt.Errorf("%q is not a valid object key", key)
		}
	}
	return nil
}

func validSegment(segment string) bool {
	return segment != "" && len(segment) <= maxSegmentLength &&
		strings.Trim(segment, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}
