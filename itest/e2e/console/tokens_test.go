//go:build e2e

package console

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

var apiToken = regexp.MustCompile(`pst_[A-Z2-7]{52}`)

func TestTokensAndTasksAtTheConsoleAndTheCommandLine(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	admin := s.signedIn("admin")
	created := admin.post("/do/create-token", "name", "web", "role", "provisioner", "expires", "90d")
	if task, slow := strings.CutPrefix(created.URL.Path, "/tasks/"); slow {
		s.prints("web", "api-token", "list")
		admin.sees(created.URL.Path, "created API token web")
		created = admin.get("/tokens?done=" + task)
	}
	secret := apiToken.FindString(created.Body)
	if secret == "" {
		t.Fatal(created.Text())
	}
	for _, address := range []string{created.URL.RequestURI(), "/tasks", "/events"} {
		if strings.Contains(admin.get(address).Body, secret) {
			t.Errorf("%s shows the secret again", address)
		}
	}

	if out := s.command("api-token", "create", "shell", "--role", "viewer"); apiToken.FindString(out) != strings.TrimSpace(out) {
		t.Errorf("create prints %q", out)
	}
	var listed []struct{ Name, Role, Creator, Token string }
	must(t, json.Unmarshal([]byte(s.command("api-token", "list", "--json")), &listed))
	if len(listed) != 2 || listed[0].Role != "viewer" || listed[0].Token != "" || !strings.HasSuffix(listed[1].Creator, "by console user admin") {
		t.Errorf("tokens: %+v", listed)
	}
	has(t, admin.get("/tokens").Text(), "shell viewer all never", "web provisioner")
	admin.done("revoke-token", "token", "shell")
	has(t, s.command("api-token", "revoke", "web"), "revoked API token web")
	has(t, admin.get("/tokens").Text(), "No API tokens")

	s.command("clone", "demo", "copy")
	has(t, s.command("flatten", "copy", "--background"), "started task 1")
	s.prints("succeeded", "task", "list", "1")
	has(t, admin.get("/tasks").Text(), "1: flatten copy succeeded 100%")
	has(t, s.command("task", "cancel", "1"), "task 1 has already succeeded")
}
