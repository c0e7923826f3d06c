package objects_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"pstorage/backup/objects"
	"pstorage/itest/harness/s3"
)

const loopback = "http://127.0.0.1:1"

func TestOpenRefusesBadLocations(t *testing.T) {
	for _, c := range []struct{ url, endpoint, text string }{
		{"", loopback, "empty"},
		{"s3:127.0.0.1/bucket", loopback, "not a supported"},
		{"https://user:hidden@127.0.0.1/bucket", loopback, "not a supported"},
		{"127.0.0.1:/export", "", "mount it"},
		{"user@localhost:backups/a", "", "mount it"},
		{"[::1]:/export", "", "mount it"},
		{"sftp:localhost:/a", "", "mount it"},
		{`\\localhost\share`, "", "mount it"},
		{"//localhost/share", "", "mount it"},
		{"s3://", loopback, "bucket name"},
		{"s3://localhost:9000/bucket", loopback, "bucket name"},
		{"s3://user:hidden/hidden@bucket", loopback, "must not contain credentials"},
		{"s3://bucket/a//b", loopback, "prefix"},
		{"s3://bucket/../b", loopback, "prefix"},
		{"s3://bucket/a\nb", loopback, "prefix"},
		{"s3://bucket/" + strings.Repeat("a", 512), loopback, "the limit is 511"},
		{"s3://bucket", "ftp://127.0.0.1", "endpoint"},
		{"s3://bucket", "http://127.0.0.1/bucket", "endpoint"},
		{"s3://bucket", "http://user:hidden@127.0.0.1", "endpoint"},
	} {
		_, err := objects.Open(s3.Admin.Location(c.endpoint, c.url))
		if wantError(t, err, nil, c.text); strings.Contains(fmt.Sprint(err), "hidden") {
			t.Errorf("the error shows a secret: %v", err)
		}
	}
	_, err := objects.Open(objects.Location{URL: "s3://bucket", Endpoint: loopback})
	wantError(t, err, objects.ErrDenied, "AWS_ACCESS_KEY_ID")
	location := s3.Admin.Location(loopback, "s3://bucket")
	location.CA = []byte("no certificate")
	_, err = objects.Open(location)
	wantError(t, err, nil, "PEM")
}

func TestLocationPrintsNoSecrets(t *testing.T) {
	l := objects.Location{URL: "s3://bucket/a@b", Endpoint: loopback, AccessKey: "hidden", SecretKey: "hidden", SessionToken: "hidden"}
	var text strings.Builder
	for _, value := range []any{l, &l, struct{ L objects.Location }{l}} {
		fmt.Fprintf(&text, "%v %+[1]v %#[1]v %[1]s %[1]q %[1]d\n", value)
		slog.New(slog.NewTextHandler(&text, nil)).Info("", "location", value)
	}
	slog.New(slog.NewJSONHandler(&text, nil)).Info("", "location", l)
	if strings.Contains(text.String(), "hidden") || strings.Count(text.String(), l.URL) != 22 {
		t.Error(text.String())
	}
}

func TestWithEnvironment(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	write := func(name, text string) string {
		path := filepath.Join(home, ".aws", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	check := func(given, want objects.Location) {
		t.Helper()
		given.URL, want.URL = "s3://bucket", "s3://bucket"
		type fields objects.Location // prints everything
		if got, err := given.WithEnvironment(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", fields(got), err, fields(want))
		}
	}
	check(objects.Location{}, objects.Location{})

	write("credentials", "[default]\naws_access_key_id = a\naws_secret_access_key = b#;\naws_session_token = c\n"+
		"[other]\naws_access_key_id = d\naws_secret_access_key = e\n")
	write("config", "[profile other]\ns3 =\n  max_queue_size = 1\nregion = f\nendpoint_url = "+loopback+"\n")
	check(objects.Location{}, objects.Location{AccessKey: "a", SecretKey: "b#;", SessionToken: "c"})
	t.Setenv("AWS_PROFILE", "other")
	check(objects.Location{}, objects.Location{AccessKey: "d", SecretKey: "e", Region: "f", Endpoint: loopback})

	write("config", "[profile other]\nservices = local\nendpoint_url = "+loopback+"0\ns3 =\n  Addressing_Style = path # a comment\n"+
		"[services  local]\nsts =\n  endpoint_url = "+loopback+"1\ns3 = \n\tendpoint_url = "+loopback+"\n"+
		"[profile upper]\nAWS_ACCESS_KEY_ID = p\nAws_Secret_Access_Key = Q\n[profile broken]\nservices = none\n")
	check(objects.Location{}, objects.Location{AccessKey: "d", SecretKey: "e", Endpoint: loopback, Addressing: objects.PathStyle})
	t.Setenv("AWS_PROFILE", "upper")
	check(objects.Location{}, objects.Location{AccessKey: "p", SecretKey: "Q"})
	t.Setenv("AWS_PROFILE", "broken")
	_, err := objects.Location{URL: "s3://bucket"}.WithEnvironment()
	wantError(t, err, nil, "[services none]")

	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_ACCESS_KEY_ID", "g")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "h")
	t.Setenv("AWS_DEFAULT_REGION", "i")
	t.Setenv("AWS_ENDPOINT_URL", loopback)
	t.Setenv("AWS_CA_BUNDLE", write("ca", "j"))
	check(objects.Location{}, objects.Location{AccessKey: "g", SecretKey: "h", Region: "i", Endpoint: loopback, CA: []byte("j")})
	t.Setenv("AWS_SESSION_TOKEN", "k")
	explicit := objects.Location{AccessKey: "l", SecretKey: "m", Region: "n", Endpoint: loopback + "0", CA: []byte("o")}
	check(explicit, explicit)

	t.Setenv("AWS_PROFILE", "missing")
	_, err = objects.Location{URL: "s3://bucket"}.WithEnvironment()
	wantError(t, err, nil, `no profile "missing"`)
	write("credentials", "[default]\nhidden\n")
	_, err = objects.Location{URL: "s3://bucket"}.WithEnvironment()
	if wantError(t, err, nil, "INI"); strings.Contains(fmt.Sprint(err), "hidden") {
		t.Errorf("the error shows a secret: %v", err)
	}
	_, err = objects.Location{URL: home}.WithEnvironment()
	must(t, err) // a directory needs no profile
}

func TestLinesOfAProfileMayEndInCRAlone(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(config, []byte("# AWS\r[profile p]\rs3 =\r  addressing_style = path\r"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", config)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", config+".missing")
	t.Setenv("AWS_PROFILE", "p")
	l, err := objects.Location{URL: "s3://b"}.WithEnvironment()
	if must(t, err); l.Addressing != objects.PathStyle {
		t.Errorf("the addressing style is %q", l.Addressing)
	}
}
