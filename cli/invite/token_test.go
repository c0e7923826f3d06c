package invite

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

var example = Token{
	Join:    join.Token{ID: [8]byte{1, 7: 2}, Secret: [16]byte{3, 15: 4}, Authority: [32]byte{5, 31: 6}},
	Cluster: "pcs1", ClusterID: uuid.UUID{7, 15: 8}, Servers: []string{"10.30.100.101", "[fd00::2]:2600"},
	Issued: time.Unix(1<<32+9, 0), Roles: trust.Everything, Encrypted: true, MTU: 9000, DiskKey: []byte{10, 0, 11},
}

func TestTheFormatIsStable(t *testing.T) {
	golden, err := os.ReadFile("testdata/token.txt")
	if err != nil || example.String() != strings.TrimSpace(string(golden)) {
		t.Fatalf("%v; the token is\n%s", err, example)
	}
	if got, err := Parse(string(golden)); err != nil || !reflect.DeepEqual(got, example) {
		t.Errorf("%#v, %v", got, err)
	}
}

func TestATruncatedOrMistypedTokenIsRefused(t *testing.T) {
	text := example.String()
	for i := range text {
		for _, wrong := range []string{text[:i], text[:i] + string(text[i]^1) + text[i+1:]} {
			if _, err := Parse(wrong); !errors.Is(err, ErrDamaged) {
				t.Fatalf("%s: %v", wrong, err)
			}
		}
	}
	if _, err := Parse(example.Join.String()); !errors.Is(err, ErrAuthNode) {
		t.Errorf("a token for auth-node: %v", err)
	}
}

func TestATokenNeedsAValidNameAndServer(t *testing.T) {
	for _, wrong := range []Token{{Cluster: "../x", Servers: []string{"a"}}, {Cluster: "pcs1"}, {Cluster: "pcs1", Servers: []string{"a\nb"}}} {
		if _, err := Parse(wrong.String()); !errors.Is(err, ErrDamaged) {
			t.Errorf("%#v: %v", wrong, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(example.String())
	f.Fuzz(func(t *testing.T, text string) {
		first, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(first.String()); err != nil || !reflect.DeepEqual(again, first) {
			t.Errorf("%#v became %#v, %v", first, again, err)
		}
	})
}
