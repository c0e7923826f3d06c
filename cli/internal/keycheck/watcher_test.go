package keycheck

import (
	"testing"

	"pstorage/meta/metapb"
)

// Neither "unlock" nor the end of a rotation changes the source.
func TestALockedKeyIsCheckedSoonAfterItIsUnlocked(t *testing.T) {
	if locked, plain := pause(&metapb.Vitals{}, "passphrase AAAA\n"), pause(&metapb.Vitals{}, ""); locked != retryInterval || plain != plainInterval {
		t.Errorf("the pauses are %v with a locked key, and %v without a key", locked, plain)
	}
}
