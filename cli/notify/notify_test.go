package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// Users name volumes as they like, so an event's text may look like anything.
var event = &metapb.Event{Number: 7, System: "VOL", Severity: events.Error, Code: "no-room", Count: 1, Message: "volume $(echo a) `b`; \"c\"\nd: writes wait"}

const text = "pcs1: VOL ERR volume $(echo a) `b`; \"c\" d: writes wait"

func write(t *testing.T, path, content string, mode os.FileMode) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// send sends the event to the receiver that a line describes.
func send(ctx context.Context, t *testing.T, line string) error {
	t.Helper()
	all, err := FromFile(write(t, filepath.Join(t.TempDir(), FileName), "# comment\n\n"+line+"\n", 0o600), "pcs1")()
	if err != nil || len(all) != 1 {
		t.Fatalf("%s: %v, %v", line, all, err)
	}
	return all[0].Send(ctx, event)
}

func TestSyslogGetsEventsWithTheirPriority(t *testing.T) {
	for network, address := range map[string]string{"udp": "127.0.0.1:0", "unixgram": filepath.Join(t.TempDir(), "log")} {
		c, err := net.ListenPacket(network, address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := send(t.Context(), t, fmt.Sprintf("syslog info %s://%s", strings.TrimSuffix(network, "gram"), c.LocalAddr())); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 2000)
		n, _, err := c.ReadFrom(got)
		if line := string(got[:n]); err != nil || !strings.HasPrefix(line, "<27>") || !strings.HasSuffix(line, " pstorage: "+text+"\n") {
			t.Errorf("%s: %q, %v", network, line, err)
		}
	}
}

func TestACommandGetsAnEventAsText(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("SECRET", "of the daemon")
	program := write(t, filepath.Join(dir, "page"), "#!/bin/sh\n{ echo \"$SECRET$PSTORAGE_TEXT\"; cat; } > \"$1\"\n", 0o700)
	if err := send(t.Context(), t, "command error "+program+" "+dir+"/got"); err != nil {
		t.Fatal(err)
	}
	got, _ := os.ReadFile(dir + "/got")
	line, input, _ := strings.Cut(string(got), "\n")
	var n notice
	if err := json.Unmarshal([]byte(input), &n); err != nil || line != text || n.Message != event.Message || n.Cluster != "pcs1" {
		t.Errorf("%s, %v", got, err)
	}
}

func TestACommandThatFailsOrHangsIsAnError(t *testing.T) {
	for script, want := range map[string]string{"exit 3": "exit status 3", "sleep 60": "timed out"} {
		limit := map[string]time.Duration{"exit 3": time.Minute, "sleep 60": 100 * time.Millisecond}[script]
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		program := write(t, filepath.Join(t.TempDir(), "page"), "#!/bin/sh\n"+script+"\n", 0o700)
		if err := send(ctx, t, "command info "+program); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestWhatOthersMayChangeDoesNotCount(t *testing.T) {
	dir := t.TempDir()
	program := write(t, filepath.Join(dir, "page"), "#!/bin/sh\ntouch "+dir+"/ran\n", 0o777)
	if err := send(t.Context(), t, "command info "+program); err == nil || !strings.Contains(err.Error(), "chmod") {
		t.Errorf("the program: %v", err)
	}
	if _, err := os.Stat(dir + "/ran"); err == nil {
		t.Error("the program has run")
	}
	all, err := FromFile(write(t, filepath.Join(dir, FileName), "command info "+program, 0o666), "pcs1")()
	if err == nil || len(all) > 0 {
		t.Errorf("the file: %v, %v", all, err)
	}
}

func TestAWebhookGetsJSONAndItsAddressStaysSecret(t *testing.T) {
	got := make(chan notice, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/token" {
			http.Redirect(w, r, "/token", http.StatusTemporaryRedirect)
			return
		}
		var n notice
		_ = json.NewDecoder(r.Body).Decode(&n)
		got <- n
	}))
	if err := send(t.Context(), t, "webhook info "+server.URL+"/token"); err != nil {
		t.Fatal(err)
	}
	if n := <-got; n.Text != text || n.Number != 7 {
		t.Errorf("%+v", n)
	}
	if err := send(t.Context(), t, "webhook info "+server.URL+"/moved"); err == nil || len(got) > 0 {
		t.Errorf("a redirection: %v", err)
	}
	server.Close()
	if err := send(t.Context(), t, "webhook info "+server.URL+"/token"); err == nil || strings.Contains(err.Error(), "token") {
		t.Errorf("nobody listens: %v", err)
	}
}

func TestOnlyAWebhooksObjectionToTheContentIsARejection(t *testing.T) {
	for status, want := range map[int]bool{400: true, 413: true, 422: true, 401: false, 403: false, 404: false, 408: false, 429: false, 503: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		if err := send(t.Context(), t, "webhook info "+server.URL); err == nil || errors.Is(err, events.ErrRejected) != want {
			t.Errorf("status %d: %v", status, err)
		}
		server.Close()
	}
}

func TestAWrongLineIsNamedAndTheOthersCount(t *testing.T) {
	for _, line := range []string{"mail info token", "webhook", "webhook https://h/token", "webhook info token",
		"command info token", "syslog info udp://token", "syslog info"} {
		all, err := parse("syslog info udp://127.0.0.1:9\n"+line, "pcs1")
		if len(all) != 1 || err == nil || !strings.HasPrefix(err.Error(), "line 2: ") || strings.Contains(err.Error(), "token") {
			t.Errorf("%s: %v, %v", line, all, err)
		}
	}
	if all, err := FromFile(filepath.Join(t.TempDir(), FileName), "pcs1")(); all != nil || err != nil {
		t.Errorf("without a file: %v, %v", all, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("syslog info\ncommand err /bin/true a\n# b\nwebhook warning https://h/p")
	f.Fuzz(func(t *testing.T, text string) {
		if all, _ := parse(text, "pcs1"); len(all) > len(kinds) {
			t.Errorf("%d receivers", len(all))
		}
	})
}

func TestLinesMayEndInCRAlone(t *testing.T) {
	all, err := FromFile(write(t, filepath.Join(t.TempDir(), FileName), "# alerts\rsyslog warning udp://127.0.0.1:9\r", 0o600), "pcs1")()
	if err != nil || len(all) != 1 {
		t.Errorf("%v, %v", all, err)
	}
}
