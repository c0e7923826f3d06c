package wwid

import (
	"encoding/hex"
	"testing"
)

func TestIdentifiersNeverChange(t *testing.T) {
	serial := [16]byte{0: 1, 6: 0x5a}
	for serial, want := range map[[16]byte]string{serial: "39f574880a27df06", Mark(serial): "67250534490aca2064de66304b7457ab"} {
		if got := hex.EncodeToString(NAA(serial)); got != want {
			t.Errorf("%x has the identifier %s, want %s", serial, got, want)
		}
	}
}
