package license

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"
	"time"
)

var (
	update = flag.Bool("update", false, "write the golden file")

	provider = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))
	otherKey = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, ed25519.SeedSize))
	start    = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	end      = start.AddDate(1, 0, 0)
	cluster  = HWID(bytes.Repeat([]byte{0x3f, 0x96}, 8))
	terms    = Terms{KeyNumber: "PCSS.00000001.0000", HWID: cluster, Server: "licenses.example", Issued: start, Start: start, Expiration: end,
		GracePeriod: 3600, Capacity: 1000, GraceCapacity: 5, Replicas: 3, AutoRecovery: true, Snapshots: true}
)

func sign(t testing.TB, terms Terms, key ed25519.PrivateKey) *License {
	t.Helper()
	l, err := Sign(terms, key)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestTheFormatStaysAsItIs(t *testing.T) {
	const golden = "testdata/license.txt"
	l := sign(t, terms, provider)
	if *update {
		if err := os.WriteFile(golden, []byte(l.Text+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	read, err := Parse(string(text))
	if err != nil || read.Text != l.Text || sign(t, read.Terms, provider).Text != l.Text {
		t.Errorf("read %+v, %v; want %+v", read, err, l)
	}
}

func TestALicenseSurvivesMailAndWindows(t *testing.T) {
	l := sign(t, terms, provider)
	if read, err := Read(strings.NewReader("\ufeff " + l.Text[:72] + "\r\n" + l.Text[72:] + "\r\n")); err != nil || read.Text != l.Text {
		t.Errorf("read %v, %v", read, err)
	}
}

func TestEveryChangeOfALicenseIsNoticed(t *testing.T) {
	text := sign(t, terms, provider).Text
	for i := range len(text) {
		changed := []byte(text)
		changed[i] ^= 1
		for _, damaged := range []string{string(changed), text[:i]} {
			if _, err := Parse(damaged); !errors.Is(err, ErrMalformed) {
				t.Fatalf("%q: %v", damaged, err)
			}
		}
	}
}

func TestStatesAndWhatTheyAllow(t *testing.T) {
	l := sign(t, terms, provider)
	for name, c := range map[string]struct {
		use    Use
		status Status
		chunks bool
	}{
		"within its terms":      {Use{cluster, end, 1000 * GB}, Active, true},
		"before its start":      {Use{cluster, start.Add(-1), 0}, Invalid, false},
		"in another cluster":    {Use{"other", start, 0}, Invalid, false},
		"in the grace period":   {Use{cluster, end.Add(time.Hour), 0}, Graced, true},
		"after it":              {Use{cluster, end.Add(time.Hour + 1), 0}, Expired, false},
		"in the grace capacity": {Use{cluster, start, 1049 * GB}, Graced, true},
		"at its end":            {Use{cluster, start, 1049*GB + 1}, Graced, false},
	} {
		status, why := l.Status(c.use)
		err := l.AllowChunks(c.use, GB)
		if status != c.status || (why == "") != (status == Active) || errors.Is(err, ErrRefused) == c.chunks {
			t.Errorf("%s: %s (%s), %v", name, status, why, err)
		}
	}
}

func TestWithoutALicenseOrLimitsNothingIsLimited(t *testing.T) {
	for _, l := range []*License{nil, sign(t, Terms{KeyNumber: "1", Snapshots: true}, provider)} {
		if err := errors.Join(l.AllowChunks(Use{cluster, end, 1 << 62}, GB), l.AllowReplicas(16), l.AllowSnapshots()); err != nil {
			t.Error(err)
		}
	}
}

func TestOnlyTheProviderReplacesALicense(t *testing.T) {
	later := terms
	later.Issued = end
	first, renewed := sign(t, terms, provider), sign(t, later, provider)
	if err := errors.Join(first.MayReplace(nil), first.MayReplace(first), renewed.MayReplace(first)); err != nil {
		t.Error(err)
	}
	if !errors.Is(first.MayReplace(renewed), ErrRefused) || !errors.Is(sign(t, later, otherKey).MayReplace(first), ErrRefused) {
		t.Error("an older license replaces it, or a stranger's")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(sign(f, terms, provider).Text)
	f.Fuzz(func(t *testing.T, text string) {
		_, refused := Parse(text)
		l, err := Decode(text)
		if err != nil {
			return
		}
		if refused != nil && !errors.Is(refused, ErrMalformed) {
			t.Errorf("refused with %v", refused)
		}
		if _, why := l.Status(Use{Now: end}); strings.ContainsFunc(why+l.KeyNumber+l.Server, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("%q has characters for terminals", why+l.KeyNumber+l.Server)
		}
	})
}
