package invite

import (
	"strings"
	"testing"

	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

func TestAHostNeedsTheKeyFileIfTheTokenWithholdsTheKey(t *testing.T) {
	for _, withheld := range []bool{false, true} {
		i, err := Token{}.invitation(join.Token{}.String(), "id", trust.Everything, DefaultValidity, withheld)
		if err != nil || i.NeedsKey() != withheld || strings.HasSuffix(i.Command, "--disk-key FILE") != withheld {
			t.Errorf("withheld: %v: %+v, %v", withheld, i, err)
		}
	}
}
